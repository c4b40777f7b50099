//go:build servers

package systest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

func newSharedDeployment(t *testing.T) *sharedDeployment {
	testenv.Need(t, "glance-api", "mariadbd")
	p := &sharedDeployment{t: t, dsn: testenv.MariaDB(t), folder: t.TempDir(), file: filepath.Join(t.TempDir(), "in")}
	p.stores = comparedStores(t, p.folder)
	random(t, p.file, 12<<20+777)
	p.db = database(t, p.dsn)
	sets := []string{"registry.url=" + p.dsn, "api.show_multiple_locations=true"}
	for _, s := range p.stores {
		sets = append(sets, "stores."+s.id+".type="+s.kind)
		for _, key := range s.glimpse {
			sets = append(sets, "stores."+s.id+"."+key)
		}
	}
	start := testenv.Glimpse
	if slices.ContainsFunc(p.stores, func(s comparedStore) bool { return s.kind == "rbd" }) {
		start = testenv.CephGlimpse
	}
	p.n = start(t, sets...) // creates the tables
	p.ours = on(t, p.n.API)
	p.startGlance("")
	return p
}

func (p *sharedDeployment) startGlance(option string) {
	var enabled, groups []string
	for _, s := range p.stores {
		enabled = append(enabled, s.id+":"+s.kind)
		groups = append(append(groups, "["+s.id+"]"), s.glance...)
	}
	p.g = testenv.Glance(p.t, p.dsn, p.folder, append([]string{"[DEFAULT]", "show_multiple_locations=true", option, "enabled_backends=" + strings.Join(enabled, ",")}, groups...)...)
	p.theirs = on(p.t, p.g.Addr)
}
