//go:build servers

package swift

import (
	"errors"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

// The test suite runs with version 1 of the login. Only the login differs with Keystone.
func TestKeystoneLogin(t *testing.T) {
	cred := v3(testenv.SwiftKeystone(t))
	cred.AuthURL = strings.TrimSuffix(cred.AuthURL, "/v3")
	s := openStoreWithContainer(t, config(cred))
	data := backendtest.MakeData(2*part + 1)
	at := backendtest.PutObject(t, s, "k", data, -1)
	checkReadable(t, s, at, data)
	if err := s.Delete(t.Context(), at); err != nil {
		t.Error(err)
	}
}

// Locations contain the reference, because an application credential has no user name.
func TestApplicationCredential(t *testing.T) {
	srv := testenv.SwiftKeystone(t)
	id, password := testenv.Keystone(t).ApplicationCredential(t, "swift", "swiftpw", "service")
	c := config(Credentials{AuthURL: srv.AuthURL, Version: 3, AppID: id, AppSecret: secret.Text(password)})
	s := openStoreWithContainer(t, c)
	data := backendtest.MakeData(2 * part)
	at := backendtest.PutObject(t, s, "k", data, -1)
	if want := "swift+config://ref1/" + c.Container + "/k"; at.Reveal() != want {
		t.Error("the location does not contain the reference")
	}
	checkReadable(t, s, at, data)
	if err := s.Delete(t.Context(), at); err != nil {
		t.Error(err)
	}
	c.Accounts["ref1"] = Credentials{AuthURL: srv.AuthURL, Version: 3, AppID: id, AppSecret: secretText}
	wrong := openStore(t, c)
	defer wrong.Close()
	_, err := wrong.Stat(t.Context(), at)
	if err == nil || errors.Is(err, backends.ErrNotFound) || errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("a wrong secret: %v", err)
	}
	checkNoSecret(t, err)
}

// startGateway returns a configuration with a new container on Ceph's gateway.
func startGateway(t *testing.T) Config {
	t.Helper()
	g := testenv.RGW(t)
	c := config(Credentials{AuthURL: g.SwiftAuth, Version: 1, User: g.SwiftUser, Key: secret.Text(g.SwiftKey)})
	c.NoReplace = false
	return c
}

// Ceph's gateway has the same API as Swift, but ignores If-None-Match.
func TestRadosgw(t *testing.T) {
	cred := startGateway(t).Accounts["ref1"]
	c := caps
	c.NoReplace = false
	runSuite(t, cred, backendtest.Options{Caps: c}, func(c *Config) { c.NoReplace = false })
	t.Run("a wrong conditional_put is detected", func(t *testing.T) {
		w, err := openStoreWithContainer(t, config(cred)).Create(t.Context(), "k", 1)
		testkit.Must(t, err)
		if _, err := w.Write([]byte("x")); err == nil {
			t.Error("the store does not notice that the server ignores If-None-Match")
		}
		if err := w.Cancel(); err != nil {
			t.Error(err)
		}
	})
}
