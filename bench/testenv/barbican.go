package testenv

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// BarbicanServer is a real Barbican, the key manager of OpenStack. It uses Keystone for
// authentication and is in Keystone's catalog.
type BarbicanServer struct {
	URL string
}

// Barbican returns the Barbican server of the test process.
var Barbican = shared(newBarbican)

const barbicanConf = `[DEFAULT]
sql_connection = sqlite:///%[1]s/barbican.db
db_auto_create = true
host_href = %[2]s
[keystone_authtoken]
www_authenticate_uri = %[3]s
auth_url = %[3]s
auth_type = password
project_domain_id = default
user_domain_id = default
project_name = service
username = glance
password = glancepw
[keystone_notifications]
enable = false
[oslo_policy]
enforce_new_defaults = true
enforce_scope = true
policy_dirs = %[1]s/policy.d
`

func newBarbican(t testing.TB) *BarbicanServer {
	k, dir, addr := Keystone(t), t.TempDir(), FreeAddress(t)
	Need(t, "barbican-wsgi-api")
	b := &BarbicanServer{URL: "http://" + addr}
	// Barbican reads its configuration from this folder first.
	writeFile(t, filepath.Join(dir, ".barbican", "barbican.conf"), fmt.Sprintf(barbicanConf, dir, b.URL, k.URL))
	serve(t, syscall.SIGTERM, b.URL+"/v1/secrets", filepath.Join(dir, "log"), []string{"HOME=" + dir}, "uwsgi_python3",
		uwsgi(addr, "--wsgi-file", "/usr/bin/barbican-wsgi-api", "--rem-header", "Content-Length")...)
	k.addService(t, "barbican", "key-manager", b.URL)
	return b
}

// uwsgi returns the arguments for a server with one process.
func uwsgi(addr string, more ...string) []string {
	return append([]string{"--http-socket", addr, "--master", "--processes", "1", "--enable-threads", "--die-on-term", "--no-orphans", "--buffer-size", "65535"}, more...)
}

// Store stores a secret for the owner of a token and returns its id.
func (b *BarbicanServer) Store(t testing.TB, token, secretType, payload string) string {
	t.Helper()
	_, out, err := send(token, "POST", b.URL+"/v1/secrets", object{
		"name": "signer", "secret_type": secretType, "payload": payload, "payload_content_type": "text/plain",
	})
	check(t, err)
	return filepath.Base(out["secret_ref"].(string))
}
