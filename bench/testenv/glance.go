package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// GlanceServer is a real glance-api without authentication: every caller is an admin. It has
// the stores main and spare and the read-only store web.
type GlanceServer struct {
	Addr  string
	Spare string // folder of the store spare
	p     *process
}

// URL returns a URL of the Image API.
func (g *GlanceServer) URL(path string) string { return "http://" + g.Addr + path }

// PID returns the id of the main process. The workers are its children.
func (g *GlanceServer) PID() int { return g.p.cmd.Process.Pid }

// Stop kills the server and its workers. After SIGTERM, the server could hang: it kills its
// workers, and a worker that is writing to the log at that time keeps a lock that the server
// waits for.
func (g *GlanceServer) Stop() {
	if g.p != nil {
		_ = syscall.Kill(-g.PID(), syscall.SIGKILL) // the server leads its own process group
		g.p.stop(syscall.SIGKILL)
		g.p = nil
	}
}

const glanceConf = `[DEFAULT]
bind_host = 127.0.0.1
bind_port = %[2]s
workers = 1
log_file = %[1]s/api.log
enabled_backends = main:file,spare:file,web:http
enforce_secure_rbac = false
lock_path = %[1]s
[glance_store]
default_backend = main
[main]
filesystem_store_datadir = %[3]s
store_description = first
[spare]
filesystem_store_datadir = %[1]s/spare
[web]
[os_glance_staging_store]
filesystem_store_datadir = %[1]s/staging
[os_glance_tasks_store]
filesystem_store_datadir = %[1]s/tasks
[database]
connection = %[4]s
[paste_deploy]
config_file = /etc/glance/glance-api-paste.ini
[oslo_policy]
enforce_new_defaults = false
enforce_scope = false
policy_file = %[1]s/policy.yaml
`

// glanceRules grants permissions that need a role, because the callers are admins without
// roles.
const glanceRules = `"stores_info_detail": ""
`

// glanceConfig writes the file glance-api.conf with the database, the folder of the store main and further lines. It
// creates the store spare.
func glanceConfig(t testing.TB, dsn, folder string, further ...string) (conf, addr, dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, d := range []string{"staging", "tasks", "spare"} {
		check(t, os.Mkdir(filepath.Join(dir, d), 0o755))
	}
	writeFile(t, filepath.Join(dir, "policy.yaml"), glanceRules)
	addr = FreeAddress(t)
	conf = filepath.Join(dir, "glance-api.conf")
	writeFile(t, conf, fmt.Sprintf(glanceConf, dir, addr[strings.LastIndex(addr, ":")+1:], folder, "mysql+pymysql"+strings.TrimPrefix(dsn, "mysql"))+strings.Join(further, "\n"))
	return conf, addr, dir
}

// LoadMetadefs runs glance-manage to load the metadata definitions that Glance ships.
func LoadMetadefs(t testing.TB, dsn string) {
	t.Helper()
	InstalledGlance.LoadMetadefs(t, dsn)
}

// Glance starts InstalledGlance. further contains configuration lines that override the usual ones.
func Glance(t testing.TB, dsn, folder string, further ...string) *GlanceServer {
	t.Helper()
	return InstalledGlance.Start(t, dsn, folder, further...)
}

// GlanceWithKeystone has the settings with which a Glance authenticates its callers. Format it with Keystone's URL.
const GlanceWithKeystone = `[DEFAULT]
enforce_secure_rbac = true
[oslo_policy]
enforce_new_defaults = true
policy_file = /nonexistent
` + GlanceChecksTokens

// GlanceChecksTokens is GlanceWithKeystone with the default policy.
const GlanceChecksTokens = `[paste_deploy]
flavor = keystone
[keystone_authtoken]
auth_type = password
auth_url = %[1]s
www_authenticate_uri = %[1]s
username = glance
password = glancepw
project_name = service
user_domain_id = default
project_domain_id = default`
