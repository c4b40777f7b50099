package testenv

import (
	"fmt"
	"strings"
	"testing"
)

// The addresses of the Image API in an Installation. The catalog has the first two.
const (
	PublicEndpoint   = "https://" + PublicName + ":9292"
	InternalEndpoint = "https://" + InternalName + ":9292"
	PrefixEndpoint   = "https://" + PublicName + "/image"
	PlainEndpoint    = "http://" + PublicName
)

// NovaConfig is the file on the hypervisors of an Installation.
const NovaConfig = "/etc/nova/nova.conf"

// Installation is the cluster of docs/adopting.md in a Datacenter, built with the commands of that page. It has the
// file stores main and spare, links and compression.
type Installation struct {
	*Datacenter
	Zones       map[string][]*Host // rack-1 and rack-2, each with two nodes
	Hypervisors map[string]*Host   // by zone; api.direct_downloads names their networks
	Outside     *Host              // reaches the load balancer; the nodes don't answer its packets
}

// installationGlance is the configuration from which glimpse adopt begins. The section glimpse has the optional
// features, and small caches.
const installationGlance = `[DEFAULT]
enabled_backends = main:file, spare:file
[database]
connection = %s
[keystone_authtoken]
auth_type = password
auth_url = ` + AuthURL + `
cafile = ` + CAFile + `
username = glance
password = glancepw
project_name = service
user_domain_id = default
project_domain_id = default
[paste_deploy]
flavor = keystone
[glance_store]
default_backend = main
[main]
filesystem_store_datadir = /srv/main
[spare]
filesystem_store_datadir = /srv/spare
[glimpse]
stores.main.shared = true
stores.spare.shared = true
links.keys = [a-key-for-the-links-of-this-installation]
links.swift_keys = [` + SwiftKey + `]
api.compress_downloads = [zstd, gzip]
import.allowed_hosts = [` + routerIP + `]
import.allowed_ports = []
cache.memory.size = 256MiB
cache.disk.size = 512MiB
cache.disk.min_free = 0%%
`

// SwiftKey signs the URLs of Ironic in an Installation.
const SwiftKey = "a-key-for-the-ironic-of-this-installation"

const installationNova = `[glance]
valid_interfaces = internal
region_name = RegionOne
cafile = ` + CAFile + `
[service_user]
send_service_user_token = true
auth_type = password
auth_url = ` + AuthURL + `
cafile = ` + CAFile + `
username = glance
password = glancepw
project_name = service
user_domain_id = default
project_domain_id = default
`

// installationBinds replaces the line bind of the page. Port 443 has the service below a path.
const installationBinds = `  bind 10.0.0.10:9292 ssl crt ` + BalancerCert + `
  bind 10.0.0.10:443 ssl crt ` + BalancerCert + `
  bind 10.0.0.10:80
  http-request return status 404 if { dst_port 443 } !{ path_beg /image }
  http-request set-header X-Forwarded-Prefix /image if { dst_port 443 }
  http-request replace-path /image/?(.*) /\1 if { dst_port 443 }
`

// NewInstallation builds the installation, and waits until each node knows the others.
func NewInstallation(t testing.TB) *Installation {
	t.Helper()
	in := &Installation{Datacenter: NewDatacenter(t), Zones: map[string][]*Host{}, Hypervisors: map[string]*Host{}}
	GlanceDB(t, in.LocalDatabase)
	in.Outside = in.AddHost("outside", "192.168.0.5")
	for i, zone := range []string{"rack-1", "rack-2"} {
		in.Hypervisors[zone] = in.AddHost(fmt.Sprint("hypervisor", i+1), fmt.Sprintf("10.%d.0.5", i+1))
		in.Hypervisors[zone].WriteFile(NovaConfig, installationNova, 0o600)
		for _, n := range []int{2*i + 1, 2*i + 2} {
			node := in.AddHost(fmt.Sprint("n", n), fmt.Sprint("10.0.0.", 10+n))
			node.Shell(t, "ip route add blackhole 192.168.0.0/16; groupadd --force glance")
			in.Zones[zone] = append(in.Zones[zone], node)
		}
	}
	in.buildCluster()
	in.BalanceWith("leastconn")
	for name, url := range map[string]string{"public": PublicEndpoint, "internal": InternalEndpoint} {
		in.Keystone.create(t, "endpoints", "endpoint",
			object{"service_id": in.Keystone.image, "interface": name, "region_id": "RegionOne", "url": url})
	}
	return in
}

// Nodes returns n1 to n4.
func (in *Installation) Nodes() []*Host {
	return append(in.Zones["rack-1"][:2:2], in.Zones["rack-2"]...)
}

func (in *Installation) buildCluster() {
	t := in.t
	t.Helper()
	n1, blocks := in.Nodes()[0], DocBlocks(t, "console")
	n1.Shell(t, "install -d -g glance -m 750 /srv/main /srv/spare; rm -rf /etc/glance")
	n1.WriteFile("/etc/glance/glance-api.conf",
		fmt.Sprintf(installationGlance, strings.Replace(in.Database, "mysql:", "mysql+pymysql:", 1)), 0o600)
	n1.Shell(t, adapt(t, blocks["invite"], "n1 n2 n3", "n1 n2 n3 n4",
		"{network: 10.1.0.0/16}", "{network: 10.1.0.0/16, zone: rack-1}, {network: 10.2.0.0/16, zone: rack-2}"))
	for i, n := range in.Nodes() {
		invitation := n.Name + ".invitation"
		n.WriteFile(invitation, n1.ReadFile(invitation), 0o600)
		in.InstallCertificate(n)
		n.Shell(t, adapt(t, blocks["jointls"], "10.0.0.11", n.IP,
			"n1.invitation", fmt.Sprintf("%s --zone rack-%d", invitation, i/2+1)))
	}
	for _, n := range in.Nodes() {
		n.Shell(t, `until [ "$(glimpse cluster status | grep -c ' ready')" -ge 4 ]; do sleep 0.2; done`)
	}
}

// InstallCertificate gives a node the files for listen.tls that docs/adopting.md names.
func (d *Datacenter) InstallCertificate(node *Host) {
	d.t.Helper()
	cert, key := d.Issue("IP:" + node.IP)
	node.WriteFile("/etc/glimpse/tls.pem", cert, 0o644)
	node.WriteFile("/etc/glimpse/tls-key.pem", key, 0o640)
	node.Shell(d.t, "chgrp glimpse /etc/glimpse/tls-key.pem")
}

// BalanceWith restarts HAProxy with the section of the manual, and with this algorithm.
func (in *Installation) BalanceWith(algorithm string) {
	in.t.Helper()
	in.Balance(adapt(in.t, DocBlocks(in.t, "haproxy")["haproxy"],
		"  bind 10.0.0.10:9292\n", installationBinds, "balance leastconn", "balance "+algorithm) +
		"  server n4 10.0.0.14:9392\n")
}

// adapt replaces pairs of texts in a block of the manual. The test fails if the block has lost one of these texts.
func adapt(t testing.TB, block string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(block, pairs[i]) {
			t.Fatalf("this block of the manual lacks %q:\n%s", pairs[i], block)
		}
	}
	return strings.NewReplacer(pairs...).Replace(block)
}
