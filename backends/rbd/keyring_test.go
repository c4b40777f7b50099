//go:build ceph

package rbd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/dial"
)

func TestTrialRefusesWrongKeyAndKeepsConnection(t *testing.T) {
	c, conf := testenv.Ceph(t), filepath.Join(t.TempDir(), "ceph.conf")
	c.NewUser(t, "changing", testenv.GlanceRights(c.Pool)...)
	right, err := os.ReadFile(c.Conf)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(conf, right, 0o600))
	s := newStore(t, func(c *Config) { c.Conf, c.User = conf, "changing" })
	tryNew, tryOld := new(Driver).PrepareCredentials(s)
	testkit.Must(t, tryNew(t.Context()))
	for _, line := range []string{"key = AQAAAAAAAAAAABAAAAAAAAAAAAAAAAAAAAAAAA==", "key = broken", "keyring = /no"} {
		testkit.Must(t, os.WriteFile(conf, []byte(string(right)+"\n[client.changing]\n"+line+"\n"), 0o600))
		if err := tryNew(t.Context()); !errors.Is(err, dial.NoLogin) {
			t.Errorf("%s: %v", line, err)
		}
		testkit.Must(t, tryOld(t.Context()))
	}
	backendtest.PutObject(t, s, "k", []byte("data"), 4)
}
