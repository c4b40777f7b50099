//go:build servers

package faulttest

import (
	"fmt"
	"testing"

	"glimpse/bench/testenv"
)

// UpstreamGlance is a real Glance with a Keystone behind a proxy that counts the image data.
type UpstreamGlance struct {
	*ThrottlingProxy
	Glance   string // host:port of the Glance
	DSN      string // of its database
	Folder   string // of its store
	Keystone *testenv.KeystoneServer
}

// NewUpstreamGlance starts a Glance with a new database.
func NewUpstreamGlance(t *testing.T) *UpstreamGlance {
	t.Helper()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, k := testenv.MariaDB(t), testenv.Keystone(t)
	testenv.GlanceDB(t, dsn)
	folder := t.TempDir()
	g := testenv.Glance(t, dsn, folder, fmt.Sprintf(testenv.GlanceWithKeystone, k.URL))
	u := &UpstreamGlance{ThrottlingProxy: NewThrottlingProxy(t), Glance: g.Addr, DSN: dsn, Folder: folder, Keystone: k}
	u.To.Store(&u.Glance)
	return u
}

// SetAway makes the proxy answer 502, as a load balancer does without a working Glance.
func (u *UpstreamGlance) SetAway(away bool) {
	to := u.Glance
	if away {
		to = "127.0.0.1:1"
	}
	u.To.Store(&to)
}
