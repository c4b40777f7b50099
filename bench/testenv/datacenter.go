package testenv

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Names and files of a Datacenter. The addresses are those of docs/adopting.md.
const (
	PublicName   = "api.cloud.test" // of the load balancer
	InternalName = "int.cloud.test" // of the load balancer
	AuthURL      = "https://" + InternalName + ":5000/v3"
	CAFile       = "/etc/ssl/cloud-ca.pem" // on each host

	routerIP, balancerIP = "10.0.0.1", "10.0.0.10"
)

// Datacenter is what a cloud has before Glimpse is installed: routed networks, a private CA, MariaDB, and a Keystone
// behind HAProxy with TLS. Installation adds the nodes.
type Datacenter struct {
	// Balancer has the address 10.0.0.10, and connects from 10.0.0.2. Its certificate with the key is BalancerCert.
	Balancer *Host
	// Keystone belongs to this test. Hosts reach it at AuthURL.
	Keystone *KeystoneServer
	// Database is the URL of an empty database for the hosts, and LocalDatabase its URL for the test.
	Database, LocalDatabase string

	t        testing.TB
	router   *LAN
	dir      string // has the CA
	networks map[netip.Prefix]string
}

// BalancerCert is the file for the option crt of HAProxy.
const BalancerCert = "/etc/haproxy/cloud.pem"

const haproxyGlobal = "global\n  maxconn 1024\n"

// keystoneHAProxy has its own process, so that Balance interrupts no validation of a token.
const keystoneHAProxy = haproxyGlobal + `listen keystone
  mode http
  bind 10.0.0.10:5000 ssl crt ` + BalancerCert + `
  timeout connect 10m
  timeout client 10m
  timeout server 10m
  http-request set-header X-Forwarded-Proto https
  server keystone %s
`

const newKey = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 400 "

// NewDatacenter starts the servers. It needs root.
func NewDatacenter(t testing.TB) *Datacenter {
	t.Helper()
	Need(t, "haproxy", "openssl", "mariadbd", "ip")
	d := &Datacenter{t: t, dir: t.TempDir(), networks: map[netip.Prefix]string{}, LocalDatabase: MariaDB(t)}
	d.router = &LAN{Namespace: newTestNamespace(t), t: t}
	d.router.configure(d.router.Namespace, "echo 1 >/proc/sys/net/ipv4/ip_forward")
	check(t, os.Mkdir(filepath.Join(d.dir, "srv"), 0o755))
	RunShell(t, d.dir, newKey+"-subj /CN=CA -keyout ca-key.pem -out ca.pem -addext keyUsage=critical,keyCertSign")

	d.Balancer = d.AddHost("balancer", "10.0.0.2")
	d.Balancer.Shell(t, "ip address add "+balancerIP+"/16 dev eth0")
	d.Database, d.Keystone = d.Expose(d.LocalDatabase), newKeystone(t)
	for _, e := range d.Keystone.call(t, "GET", "/endpoints", nil)["endpoints"].([]any) {
		d.Keystone.call(t, "PATCH", "/endpoints/"+e.(object)["id"].(string), object{"endpoint": object{"url": AuthURL}})
	}
	cert, key := d.Issue("DNS:" + PublicName + ",DNS:" + InternalName)
	d.Balancer.WriteFile(BalancerCert, cert+key, 0o600)
	keystone, err := url.Parse(d.Expose(d.Keystone.URL))
	check(t, err)
	d.Balancer.WriteFile("/etc/haproxy/keystone.cfg", fmt.Sprintf(keystoneHAProxy, keystone.Host), 0o644)
	d.Balancer.Shell(t, "haproxy -D -f /etc/haproxy/keystone.cfg")
	return d
}

// AddHost connects a new host. Its network has 16 bits, and the router has the first address of this network.
func (d *Datacenter) AddHost(name, ip string) *Host {
	d.t.Helper()
	h := newHost(d.t, name, ip, filepath.Join(d.dir, "srv"))
	network := netip.MustParsePrefix(ip + "/16").Masked()
	gateway := network.Addr().Next()
	if d.networks[network] == "" {
		d.networks[network] = fmt.Sprint("switch", len(d.networks))
		d.router.configure(d.router.Namespace, fmt.Sprintf(
			"ip link add name %[1]s up address 02:00:00:00:00:01 type bridge; ip address add %s/16 dev %[1]s",
			d.networks[network], gateway))
	}
	d.router.configure(d.router.Namespace, fmt.Sprintf(
		"ip link add name port%[1]d up master %s type veth peer name eth0 netns %[1]d", h.pid, d.networks[network]))
	h.Shell(d.t, fmt.Sprintf("ip address add %s/16 dev eth0; ip link set eth0 up; ip route add default via %s",
		ip, gateway))
	h.WriteFile("/etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s %s\n%s %s %s\n",
		ip, name, balancerIP, PublicName, InternalName), 0o644)
	h.WriteFile("/etc/resolv.conf.new", "", 0o644) // other names fail at once
	h.Shell(d.t, "mv /etc/resolv.conf.new /etc/resolv.conf")
	h.WriteFile(CAFile, d.readFile("ca.pem"), 0o644)
	return h
}

// Expose takes the URL of a server of the test, and returns its URL for the hosts.
func (d *Datacenter) Expose(local string) string {
	d.t.Helper()
	u, err := url.Parse(local)
	check(d.t, err)
	var l net.Listener
	check(d.t, d.router.Do(func() error { l = listen(d.t, routerIP+":0"); return nil }))
	dial := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", u.Host) }
	Forward(d.t, l, dial, copyAll)
	return strings.Replace(local, u.Host, l.Addr().String(), 1)
}

// Issue returns a certificate of the CA and its key, as PEM. names is a list such as "IP:10.0.0.11,DNS:n1".
func (d *Datacenter) Issue(names string) (cert, key string) {
	d.t.Helper()
	RunShell(d.t, d.dir, newKey+"-CA ca.pem -CAkey ca-key.pem -subj /CN=server -keyout key.pem -out cert.pem "+
		"-addext basicConstraints=CA:FALSE -addext subjectAltName="+names)
	return d.readFile("cert.pem"), d.readFile("key.pem")
}

func (d *Datacenter) readFile(name string) string {
	d.t.Helper()
	b, err := os.ReadFile(filepath.Join(d.dir, name))
	check(d.t, err)
	return string(b)
}

// Balance starts the HAProxy of the Image service with these sections, or restarts it.
func (d *Datacenter) Balance(sections string) {
	d.t.Helper()
	d.Balancer.WriteFile("/etc/haproxy/haproxy.cfg", haproxyGlobal+sections, 0o644)
	d.Balancer.Shell(d.t, "systemctl reload haproxy")
}

// Login returns the OS_* variables of a user of KeystoneServer, for a host.
func (d *Datacenter) Login(user, password, project string) []string {
	return []string{
		"OS_AUTH_URL=" + AuthURL, "OS_CACERT=" + CAFile, "OS_REGION_NAME=RegionOne", "OS_IDENTITY_API_VERSION=3",
		"OS_USERNAME=" + user, "OS_PASSWORD=" + password, "OS_PROJECT_NAME=" + project,
		"OS_USER_DOMAIN_ID=default", "OS_PROJECT_DOMAIN_ID=default",
	}
}
