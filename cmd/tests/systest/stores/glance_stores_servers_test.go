//go:build servers

package stores

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

func newSharedDeployment(t *testing.T) *sharedDeployment {
	testenv.Need(t, "glance-api", "mariadbd")
	p := &sharedDeployment{t: t, dsn: testenv.MariaDB(t), folder: t.TempDir(), file: filepath.Join(t.TempDir(), "in")}
	p.stores = nodetest.ComparedStores(t, p.folder)
	nodetest.WriteRandom(t, p.file, 12<<20+777)
	p.db = nodetest.OpenDatabase(t, p.dsn)
	sets := []string{"registry.url=" + p.dsn, "api.show_multiple_locations=true"}
	for _, s := range p.stores {
		sets = append(sets, "stores."+s.ID+".type="+s.Kind)
		for _, key := range s.Glimpse {
			sets = append(sets, "stores."+s.ID+"."+key)
		}
	}
	start := testenv.Glimpse
	if slices.ContainsFunc(p.stores, func(s nodetest.ComparedStore) bool { return s.Kind == "rbd" }) {
		start = testenv.CephGlimpse
	}
	p.n = start(t, sets...) // creates the tables
	p.ours = nodetest.On(t, p.n.API)
	p.startGlance("")
	return p
}

func (p *sharedDeployment) startGlance(option string) {
	var enabled, groups []string
	for _, s := range p.stores {
		enabled = append(enabled, s.ID+":"+s.Kind)
		groups = append(append(groups, "["+s.ID+"]"), s.Glance...)
	}
	p.g = testenv.Glance(p.t, p.dsn, p.folder, append([]string{"[DEFAULT]", "show_multiple_locations=true", option, "enabled_backends=" + strings.Join(enabled, ",")}, groups...)...)
	p.theirs = nodetest.On(p.t, p.g.Addr)
}
