package testenv

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// SwiftServer is a real OpenStack Swift with one replica. Several proxies share the same
// storage servers. With authentication v1, the user is test:tester (key testing). With
// Keystone, the user is swift (swiftpw) in the project service.
type SwiftServer struct {
	AuthURL string // for v1, or Keystone's URL with /v3
	User    string // account:user or project:user
	Key     string

	proxy     string // host:port
	memcached string
}

// Swift returns the Swift server of the test process with authentication v1.
var Swift = shared(func(t testing.TB) *SwiftServer {
	s := newSwift(t, "proxy-tempauth.conf", "tempauth", "")
	s.AuthURL, s.User, s.Key = "http://"+s.proxy+"/auth/v1.0", "test:tester", "testing"
	s.login(t) // after the login, memcached contains the tokens
	return s
})

// SwiftKeystone returns the Swift server of the test process with authentication by
// Keystone.
var SwiftKeystone = shared(func(t testing.TB) *SwiftServer {
	NeedFile(t, "/usr/lib/python3/dist-packages/keystonemiddleware")
	k := Keystone(t)
	s := newSwift(t, "proxy-keystone.conf", "authtoken keystoneauth", strings.TrimSuffix(k.URL, "/v3"))
	s.AuthURL, s.User, s.Key = k.URL, "service:swift", "swiftpw"
	k.addService(t, "swift", "object-store", "http://"+s.proxy+"/v1/AUTH_%(project_id)s")
	return s
})

const swiftConf = `[swift-hash]
swift_hash_path_prefix = glimpse
swift_hash_path_suffix = glimpse
[storage-policy:0]
name = only
default = yes
`

// swiftNode configures a storage server. The parameters are its kind, port and folder.
const swiftNode = `[DEFAULT]
bind_ip = 127.0.0.1
bind_port = %[2]d
workers = 0
user = root
devices = %[3]s/node
mount_check = false
log_address = /nonexistent
log_level = WARNING
fallocate_reserve = 0
[pipeline:main]
pipeline = healthcheck %[1]s-server
[app:%[1]s-server]
use = egg:swift#%[1]s
[filter:healthcheck]
use = egg:swift#healthcheck
`

// swiftProxy configures a proxy. The parameters are its port, the kind of authentication,
// the address of memcached, and Keystone's URL.
const swiftProxy = `[DEFAULT]
bind_ip = 127.0.0.1
bind_port = %[1]s
workers = 0
user = root
log_address = /nonexistent
log_level = WARNING
[pipeline:main]
pipeline = catch_errors gatekeeper healthcheck cache listing_formats bulk tempurl %[2]s copy container-quotas slo dlo proxy-server
[app:proxy-server]
use = egg:swift#proxy
account_autocreate = true
[filter:tempauth]
use = egg:swift#tempauth
user_test_tester = testing .admin
[filter:authtoken]
paste.filter_factory = keystonemiddleware.auth_token:filter_factory
www_authenticate_uri = %[4]s
auth_url = %[4]s
auth_type = password
project_domain_id = default
user_domain_id = default
project_name = service
username = swift
password = swiftpw
delay_auth_decision = True
cache = swift.cache
include_service_catalog = False
[filter:keystoneauth]
use = egg:swift#keystoneauth
operator_roles = admin, service, member
reseller_admin_role = admin
[filter:cache]
use = egg:swift#memcache
# On a busy machine, the default timeouts would fail logins with 503.
connect_timeout = 60
pool_timeout = 60
io_timeout = 60
memcache_servers = %[3]s
[filter:catch_errors]
use = egg:swift#catch_errors
[filter:gatekeeper]
use = egg:swift#gatekeeper
[filter:healthcheck]
use = egg:swift#healthcheck
[filter:listing_formats]
use = egg:swift#listing_formats
[filter:bulk]
use = egg:swift#bulk
[filter:tempurl]
use = egg:swift#tempurl
[filter:copy]
use = egg:swift#copy
[filter:container-quotas]
use = egg:swift#container_quotas
[filter:slo]
use = egg:swift#slo
min_segment_size = 1
[filter:dlo]
use = egg:swift#dlo
`

// swiftNodes contains the storage servers, one of each kind, and memcached.
type swiftNodes struct {
	t         testing.TB // lasts as long as the servers
	dir       string
	memcached string // host:port
}

var swiftStorage = shared(newSwiftNodes)

func newSwiftNodes(t testing.TB) *swiftNodes {
	Need(t, "swift-proxy-server", "swift-account-server", "swift-container-server", "swift-object-server", "memcached", "unshare", "mount")
	if os.Getuid() != 0 {
		skipWithout(t, "Swift needs root, for a mount namespace of its own")
	}
	n := &swiftNodes{t: t, dir: t.TempDir(), memcached: FreeAddress(t)}
	check(t, os.MkdirAll(filepath.Join(n.dir, "node/d1"), 0o755))
	n.write("swift.conf", swiftConf)
	n.launch("memcached", "memcached", "-u", "root", "-l", n.memcached, "-m", "32")
	var wait []func()
	for _, kind := range []string{"account", "container", "object"} {
		port, err := FreePort()
		check(t, err)
		n.write(kind+".ring.gz", buildRing(t, port))
		n.write(kind+"-server.conf", fmt.Sprintf(swiftNode, kind, port, n.dir))
		wait = append(wait, n.serve(kind, kind+"-server.conf", fmt.Sprintf("127.0.0.1:%d", port)))
	}
	for _, w := range wait {
		w()
	}
	return n
}

func (n *swiftNodes) write(name, text string) {
	writeFile(n.t, filepath.Join(n.dir, "etc", name), text)
}

// buildRing returns a ring file with one device. swift-ring-builder would take seconds.
func buildRing(t testing.TB, port int) string {
	t.Helper()
	const power = 6
	about, err := json.Marshal(object{
		"devs": []object{{
			"id": 0, "region": 1, "zone": 1, "ip": "127.0.0.1", "port": port, "replication_ip": "127.0.0.1", "replication_port": port,
			"device": "d1", "weight": 1.0, "meta": "",
		}},
		"part_shift": 32 - power, "replica_count": 1,
	})
	check(t, err)
	b := binary.BigEndian.AppendUint16([]byte("R1NG"), 1)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(about))), about...)
	b = append(b, make([]byte, 2<<power)...) // device 0 has every partition
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err = z.Write(b)
	check(t, errors.Join(err, z.Close()))
	return out.String()
}

func (n *swiftNodes) launch(name, bin string, args ...string) *process {
	p := launch(n.t, filepath.Join(n.dir, name+".log"), nil, bin, args...)
	n.t.Cleanup(func() { p.stop(syscall.SIGTERM) })
	return p
}

// serve starts a server with its own /etc/swift in a mount namespace, because Swift has no
// option for this path. The returned function waits until the server answers.
func (n *swiftNodes) serve(kind, conf, addr string) (wait func()) {
	p := n.launch(conf, "unshare", "-m", "--propagation", "private", "sh", "-c",
		"mount --bind "+n.dir+"/etc /etc/swift && exec swift-"+kind+"-server /etc/swift/"+conf)
	return func() { check(n.t, p.waitUntilReady("http://"+addr+"/healthcheck")) }
}

// newSwift starts a proxy. The parameters are the name of its configuration file, the kind of authentication, and
// Keystone's URL.
func newSwift(t testing.TB, conf, auth, keystone string) *SwiftServer {
	t.Helper()
	n, addr := swiftStorage(t), FreeAddress(t)
	n.write(conf, fmt.Sprintf(swiftProxy, addr[strings.LastIndex(addr, ":")+1:], auth, n.memcached, keystone))
	n.serve("proxy", conf, addr)()
	return &SwiftServer{proxy: addr, memcached: n.memcached}
}

// login waits until the server accepts its user.
func (s *SwiftServer) login(t testing.TB) {
	t.Helper()
	r, err := http.NewRequest(http.MethodGet, s.AuthURL, nil)
	check(t, err)
	r.Header = http.Header{"X-Auth-User": {s.User}, "X-Auth-Key": {s.Key}}
	for range 100 {
		if _, _, err = do(r); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal(err)
}

// Env returns the variables for the program swift.
func (s *SwiftServer) Env() []string {
	if strings.HasSuffix(s.AuthURL, "v1.0") {
		return []string{"ST_AUTH=" + s.AuthURL, "ST_USER=" + s.User, "ST_KEY=" + s.Key, "ST_AUTH_VERSION=1"}
	}
	project, user, _ := strings.Cut(s.User, ":")
	return []string{
		"OS_AUTH_URL=" + s.AuthURL, "OS_IDENTITY_API_VERSION=3", "OS_USER_DOMAIN_ID=default", "OS_PROJECT_DOMAIN_ID=default",
		"OS_USERNAME=" + user, "OS_PASSWORD=" + s.Key, "OS_PROJECT_NAME=" + project,
	}
}

// InvalidateTokens invalidates all tokens.
func (s *SwiftServer) InvalidateTokens(t testing.TB) {
	t.Helper()
	c, err := net.DialTimeout("tcp", s.memcached, Limit)
	check(t, err)
	defer c.Close()
	if _, err = c.Write([]byte("flush_all\r\n")); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(c).ReadString('\n'); err != nil || line != "OK\r\n" {
		t.Fatalf("memcached: %q, %v", line, err)
	}
}
