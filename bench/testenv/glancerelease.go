package testenv

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// GlanceRelease is a Glance that tests can start.
type GlanceRelease struct {
	newest bool
	wsgi   []string // flags with which uWSGI loads the application; nil: Glance is its own server
	script string   // replaces glance-api

	lock   sync.Mutex
	tables []string // statements that create the tables of a new database
}

var (
	// InstalledGlance is the one that .ci/deps installs: Glance 25.1 on Debian 12.
	InstalledGlance = &GlanceRelease{}
	// InstalledGlanceUnderUWSGI is the same release, run as the newest one is.
	InstalledGlanceUnderUWSGI = &GlanceRelease{wsgi: []string{"--need-app", "--wsgi-file", "/usr/bin/glance-wsgi-api"}}
	// NewestGlance is Debian's newest, in the chroot that .ci/openstack makes. uWSGI runs it.
	NewestGlance = &GlanceRelease{newest: true, wsgi: []string{"--module", "glance.wsgi.api:application"}}
)

// Start starts a server. further contains configuration lines that override the usual ones.
func (r *GlanceRelease) Start(t testing.TB, dsn, folder string, further ...string) *GlanceServer {
	t.Helper()
	return r.StartWorkers(t, 1, dsn, folder, further...)
}

// StartWorkers is Start with a number of worker processes. InstalledGlance always has one.
func (r *GlanceRelease) StartWorkers(t testing.TB, workers int, dsn, folder string, further ...string) *GlanceServer {
	t.Helper()
	g := r.launch(t, dsn, folder, further, "--processes", strconv.Itoa(workers))
	check(t, g.p.waitUntilReady(g.URL("/versions")))
	return g
}

// StartWithTLS is StartWorkers for a server that also listens on an address with TLS.
func (r *GlanceRelease) StartWithTLS(t testing.TB, workers int, dsn, folder, address, cert, key string) *GlanceServer {
	t.Helper()
	g := r.launch(t, dsn, folder, nil, "--processes", strconv.Itoa(workers), "--https-socket", address+","+cert+","+key)
	check(t, g.p.waitUntilReady(g.URL("/versions")))
	return g
}

// launch does not wait for the server. The flags are for uWSGI.
func (r *GlanceRelease) launch(t testing.TB, dsn, folder string, further []string, flags ...string) *GlanceServer {
	t.Helper()
	r.need(t)
	noteGlanceDatabase(t, dsn)
	conf, addr, dir := glanceConfig(t, dsn, folder, further...)
	command, env := []string{"/usr/bin/python3", cmp.Or(r.script, "/usr/bin/glance-api"), "--config-file", conf}, []string(nil)
	if r.wsgi != nil {
		writeFile(t, filepath.Join(dir, "glance-api-paste.ini"), "") // old releases need it beside their configuration
		env = []string{"OS_GLANCE_CONFIG_DIR=" + dir}
		command = append([]string{"uwsgi_python3"}, uwsgi(addr, "--lazy-apps", "--add-header", "Connection: close")...)
		command = slices.Concat(command, r.wsgi, flags) // the last value counts
	}
	command = r.Command(t, command...)
	g := &GlanceServer{Addr: addr, Spare: filepath.Join(dir, "spare")}
	t.Cleanup(g.Stop)
	g.p = launch(t, filepath.Join(dir, "log"), env, command[0], command[1:]...)
	return g
}

// ReadFile reads a file of the release, such as /etc/glance/glance-api-paste.ini.
func (r *GlanceRelease) ReadFile(t testing.TB, path string) string {
	t.Helper()
	r.need(t)
	if r.newest {
		path = CachedFile(t, "openstack"+path)
	}
	b, err := os.ReadFile(path)
	check(t, err)
	return string(b)
}

// LoadMetadefs loads the metadata definitions of the release into a database.
func (r *GlanceRelease) LoadMetadefs(t testing.TB, dsn string) {
	t.Helper()
	r.manage(t, dsn, "db_load_metadefs", "/etc/glance/metadefs")
}

// manage runs glance-manage on a database.
func (r *GlanceRelease) manage(t testing.TB, dsn string, args ...string) {
	t.Helper()
	r.need(t)
	conf, _, _ := glanceConfig(t, dsn, t.TempDir())
	command := r.Command(t, append([]string{"/usr/bin/python3", "/usr/bin/glance-manage", "--config-file", conf}, args...)...)
	Run(t, nil, command[0], command[1:]...)
}

func (r *GlanceRelease) need(t testing.TB) {
	t.Helper()
	if r.newest {
		CachedFile(t, "openstack/usr/bin/glance-manage")
		return
	}
	Need(t, "glance-api", "glance-manage")
}

// Command returns the command that runs a program of the release.
func (r *GlanceRelease) Command(t testing.TB, command ...string) []string {
	t.Helper()
	if !r.newest {
		return command
	}
	return append([]string{filepath.Join(projectRoot(t), ".ci/openstack"), "run"}, command...)
}
