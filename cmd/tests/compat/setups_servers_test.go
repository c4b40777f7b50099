//go:build servers

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// environment contains the servers that all setups share. It starts when it is needed.
type environment struct {
	t     *testing.T
	files string // folder
	web   *testenv.Web
}

// start starts a web server for locations and imports, and writes the files.
func (e *environment) start() {
	if e.web != nil {
		return
	}
	e.web, e.files = testenv.Nginx(e.t, ""), e.t.TempDir()
	for name, text := range files {
		write(e.t, filepath.Join(e.files, name), text)
	}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		write(e.t, filepath.Join(e.web.Root, name), content)
	}
	write(e.t, filepath.Join(e.web.Root, "empty"), "")
}

// fill replaces the placeholders of a configuration.
func (e *environment) fill(lines string) string {
	e.start()
	return strings.NewReplacer("FILES", e.files, "WEBPORT", e.web.URL[strings.LastIndex(e.web.URL, ":")+1:]).Replace(lines)
}

// startGlance starts a Glance for the setup.
func (e *environment) startGlance(t *testing.T, r *testenv.GlanceRelease, s setup) service {
	t.Helper()
	dsn := testenv.MariaDB(t)
	r.CreateTables(t, dsn)
	file, folder := filepath.Join(t.TempDir(), "paste.ini"), t.TempDir()
	write(t, file, strings.Replace(r.ReadFile(t, "/etc/glance/glance-api-paste.ini"), " unauthenticated-context ", " context ", 1))
	g := r.Start(t, dsn, folder, fmt.Sprintf(trustedHeaders, file), e.fill(s.glance))
	return service{base: "http://" + g.Addr, names: []string{g.Addr, "HOST", folder, "MAIN", g.Spare, "SPARE", e.web.URL, "WEB"}}
}

// startGlimpse starts a node of a version for the setup.
func (e *environment) startGlimpse(t *testing.T, program string, s setup) service {
	t.Helper()
	e.start()
	sets := []string{ // the database compares texts as Glance's does
		"registry.url=" + testenv.MariaDB(t),
		"auth.mode=trusted-headers", "stores.main.path=main", "stores.main.description=first",
		"stores.spare.type=file", "stores.spare.path=spare", "stores.web.type=http",
	}
	for _, line := range s.glimpse {
		sets = append(sets, e.fill(line))
	}
	store, container := s.storeSettings(t)
	n := testenv.NewGlimpse(t, append(sets, store...)...)
	n.SetBinary(program)
	n.Start()
	names := []string{n.API, "HOST", e.web.URL, "WEB", container, "CONTAINER"}
	for _, folder := range []string{"main", "spare", "other"} {
		names = append(names, filepath.Join(n.Dir, folder), strings.ToUpper(folder))
	}
	return service{base: "http://" + n.API, names: names}
}
