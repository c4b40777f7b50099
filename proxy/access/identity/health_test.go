package identity

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// startWatchLogin runs WatchLogin until the test ends.
func startWatchLogin(t *testing.T, k *KeystoneAuth) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		k.WatchLogin(ctx, 30*time.Second)
	}()
	t.Cleanup(func() { cancel(); <-done })
}

func waitForReady(t *testing.T, k *KeystoneAuth, want bool, text string) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		ok, reason := k.Ready()
		return ok == want && strings.Contains(reason.String(), text), fmt.Sprintf("ready is %v because of %q, want %v because of %q", ok, reason, want, text)
	})
}

// Operators often create the account of the service user after the first start of the node.
func TestWrongPasswordIsReportedUntilKeystoneAcceptsIt(t *testing.T) {
	var log testkit.Log
	f := newFakeKeystone(t)
	c := f.config()
	c.Password, c.Log = "created later", slog.New(slog.NewTextHandler(&log, nil))
	k := newAuth(t, c)
	if ok, reason := k.Ready(); ok || reason.String() == "" {
		t.Errorf("before the first login: %v %q", ok, reason)
	}
	startWatchLogin(t, k)
	waitForReady(t, k, false, "check auth.keystone.username, password")
	log.WaitFor(t, "level=ERROR", "auth.keystone.username, password")
	f.mu.Lock()
	f.password = "created later"
	f.mu.Unlock()
	k.SetCredentials(c) // a reload ends the delay, also with the same password
	waitForReady(t, k, true, "")
	log.WaitFor(t, "level=INFO")
	if n := log.Count(); n != 2 {
		t.Errorf("%d lines for two changes:\n%s", n, log.String())
	}
}

func TestNewCredentialsAreUsedImmediately(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	c.Password = "wr0ng"
	k := newAuth(t, c)
	for range 3 {
		if k.CheckLogin(t.Context()) == nil {
			t.Fatal("Keystone accepted a wrong password")
		}
	}
	c.Password = "pa55word"
	k.SetCredentials(c)
	if err := k.CheckLogin(t.Context()); err != nil {
		t.Error(err)
	}
	if ok, reason := k.Ready(); !ok || reason.String() != "" {
		t.Errorf("%v %q", ok, reason)
	}
	c.Password = "wr0ng"
	k.SetCredentials(c)
	if k.CheckLogin(t.Context()) == nil {
		t.Error("the token of the former password is still in use")
	}
}

// Keystone locks no account because of an application credential, so the node can try again soon.
func TestRefusedLoginsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logins := 0
		c := KeystoneConfig{AuthURL: "http://keystone", ApplicationCredentialID: "a", ApplicationCredentialSecret: "x"}
		k := newClient(c, &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
			logins++
			return &http.Response{StatusCode: 401, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("{}")), Request: r}, nil
		})})
		for range 600 {
			if k.reauthenticate(t.Context()) == nil {
				t.Fatal("the login succeeds")
			}
			time.Sleep(time.Second)
		}
		if logins < 20 || logins > 30 {
			t.Errorf("%d logins in ten minutes", logins)
		}
	})
}

// Some clouds lock an account after a few logins with a wrong password.
func TestRefusedPasswordIsRarelyRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		nodes     int
		userWaits bool
		minutes   string // of the logins
	}{
		"idle node":             {1, false, "[0 0 0 1 5 20]"},
		"idle node of three":    {3, false, "[0 0 0 3 15]"},
		"idle node of hundreds": {300, false, "[0 0 0 5 20]"},
		"busy node of five":     {5, true, "[0 0 0 5 10 15 20]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var minutes []int
			start := time.Now()
			refuse := roundTripFunc(func(r *http.Request) (*http.Response, error) {
				minutes = append(minutes, int(time.Since(start).Minutes()))
				return &http.Response{StatusCode: 401, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
			})
			config := KeystoneConfig{AuthURL: "http://keystone", Username: "glance", Password: "x", UserDomainID: "d"}
			config.ProjectName, config.ProjectDomainID = "service", "d"
			k := &KeystoneAuth{client: newClient(config, &http.Client{Transport: refuse})}
			k.ShareAccountWith(func() int { return c.nodes })
			for ; time.Since(start) < 21*time.Minute; time.Sleep(time.Second) {
				_ = k.client.checkLogin(t.Context())
				if c.userWaits {
					_, _ = k.client.validateToken(t.Context(), "token", "")
				}
			}
			if fmt.Sprint(minutes) != c.minutes {
				t.Errorf("%s: logins in the minutes %v, want %s", name, minutes, c.minutes)
			}
		})
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// A service user without the role "service" can log in, but all requests get 503.
func TestServiceUserWithoutRoleIsNotReady(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	testkit.Must(t, k.CheckLogin(t.Context()))
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(403) })
	_, err := authenticate(t, k, Request{Token: "a"})
	checkKind(t, err, image.Unavailable)
	f.setHandler(nil)
	// Every user may validate their own token, so this success does not count.
	testkit.Must(t, k.CheckLogin(t.Context()))
	if ok, reason := k.Ready(); ok || !strings.Contains(reason.String(), "role") {
		t.Errorf("%v %q", ok, reason)
	}
	// Only a request can show whether the user has the role now.
	if ok, _ := k.validator.ready(time.Now().Add(validationTrialDelay)); !ok {
		t.Error("the node never gets a request again")
	}
	f.addToken("b", time.Hour, nil)
	if _, err := authenticate(t, k, Request{Token: "b"}); err != nil {
		t.Error(err)
	}
	if ok, reason := k.Ready(); !ok || reason.String() != "" {
		t.Errorf("%v %q", ok, reason)
	}
}

func TestNodeStaysReadyDuringOutageGrace(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	k := newAuth(t, c)
	never := newAuth(t, c)
	testkit.Must(t, k.CheckLogin(t.Context()))
	f.Close()
	for _, k := range []*KeystoneAuth{k, never} {
		if k.CheckLogin(t.Context()) == nil {
			t.Fatal("Keystone still answers")
		}
	}
	for _, c := range []struct {
		name string
		k    *KeystoneAuth
		in   time.Duration
		want bool
	}{
		{"an outage", k, 0, true},
		{"a long outage", k, c.OutageGrace, false},
		{"a node that knows no token yet", never, 0, false},
	} {
		ok, reason := c.k.validator.ready(time.Now().Add(c.in))
		if ok != c.want || !strings.Contains(reason.String(), "has not validated tokens since") || strings.Contains(reason.String(), "127.0.0.1") {
			t.Errorf("%s: %v %q", c.name, ok, reason)
		}
	}
}

func TestProbeNoticesNewRoleWithoutRequests(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	k.Probe(t.Context())
	f.addToken("a", time.Hour, nil)
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(403) })
	_, err := authenticate(t, k, Request{Token: "a"})
	checkKind(t, err, image.Unavailable)
	if k.Probe(t.Context()); !k.IsRefused() {
		t.Error("the probe has ended a refusal that lasts")
	}
	f.setHandler(nil)
	if k.Probe(t.Context()); k.IsRefused() || k.validator.refusedToken.Load() != nil {
		t.Error("the refusal or its token stays")
	}
}

func TestOneBadAnswerToAProbeIsNoOutage(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	k.Probe(t.Context())
	f.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		f.setHandler(nil)
		w.WriteHeader(http.StatusBadGateway)
	})
	k.Probe(t.Context())
	if _, reason := k.Ready(); reason.Cause != "" {
		t.Error(reason)
	}
}
