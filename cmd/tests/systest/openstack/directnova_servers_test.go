//go:build servers

package openstack

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// novaDownloads downloads an image with the code of nova-compute, and prints for each boot whether it has its data. Each boot has
// its own address, as a hypervisor has. All boots begin at once.
const novaDownloads = `
import io, os, sys
import nova.conf, nova.context, nova.image.glance, urllib3.util.connection
endpoint, ca, image, source, first, count = sys.argv[1:]
conf = nova.conf.CONF
conf([], default_config_files=[], default_config_dirs=[])
conf.set_override("api_servers", [endpoint], "glance")
conf.set_override("cafile", ca, "glance")
connect = urllib3.util.connection.create_connection

def boot(address):
    urllib3.util.connection.create_connection = lambda *a, **k: connect(*a, **{**k, "source_address": (address, 0)})
    data = io.BytesIO()
    try:
        nova.image.glance.API().download(nova.context.RequestContext("user", "project", auth_token="token"), image, data=data)
    except Exception as e:
        return "SSLError" if "SSL" in repr(e) else repr(e)
    return "ok" if data.getvalue() == open(source, "rb").read() else "other data"

for i in range(int(count)):
    if os.fork() == 0:
        os.write(1, ("boot: %s\n" % boot("127.0.1.%d" % (int(first) + i))).encode())
        os._exit(0)
for i in range(int(count)):
    os.wait()
`

// failedBoots runs novaDownloads through a load balancer with TLS, and returns the errors. first is the number of the first hypervisor.
func failedBoots(t *testing.T, balancer, ca, id, file string, first, count int) []string {
	t.Helper()
	out := testenv.Run(t, []string{"REQUESTS_CA_BUNDLE=", "CURL_CA_BUNDLE="}, "/usr/bin/python3", "-c", novaDownloads,
		"https://"+balancer, ca, id, file, fmt.Sprint(first), fmt.Sprint(count))
	if strings.Count(out, "boot: ") != count {
		t.Fatal(out)
	}
	return slices.DeleteFunc(strings.Split(out, "\n"), func(l string) bool { return !strings.HasPrefix(l, "boot: ") || l == "boot: ok" })
}

func TestNovaBootsBehindHAProxyWithTLSDespiteBadNodes(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/nova")
	cert, key := testenv.Certificate(t)
	foreignCert, foreignKey := testenv.Certificate(t)
	nodes := testenv.Cluster(t, 2, nodetest.DirectSettings...)
	var listen []string
	restart := func(i int, cert, key string) {
		nodes[i].Stop()
		nodes[i].Start("listen.tls.address="+listen[i], "listen.tls.cert="+cert, "listen.tls.key="+key)
		nodetest.WaitForCluster(t, nodes...)
	}
	for range nodes {
		listen = append(listen, testenv.FreeAddress(t))
	}
	restart(0, cert, key)
	restart(1, foreignCert, foreignKey)
	_, balancer := testenv.HAProxyWithTLS(t, cert, key, nodes...)
	file, id := filepath.Join(t.TempDir(), "image"), nodetest.On(t, nodes[0].API).Create("direct", "raw")
	nodetest.WriteRandom(t, file, 100_000)
	nodetest.On(t, nodes[0].API).Upload(id, file)
	hypervisors := 0
	storm := func(clients int) (failures []string) {
		t.Helper()
		for _, n := range nodes { // else the owner of the data could be spared, and never be tried
			nodetest.AskThroughProxy(t, "GET", n.URL("/v2/images/"+id+"/file"), "User-Agent", "curl")
		}
		hypervisors += clients
		return failedBoots(t, balancer, cert, id, file, hypervisors-clients+1, clients)
	}
	command := func(args ...string) string {
		return testenv.Run(t, nil, testenv.Binary(t), append(args, nodes[0].Args()...)...)
	}

	if failures := storm(12); !slices.Equal(failures, []string{"boot: SSLError"}) {
		t.Errorf("with a foreign certificate on one node: %q", failures)
	}
	testkit.WaitUntil(t, "the status names the certificate", func() bool {
		return strings.Contains(command("cluster", "status"), "did not trust its certificate")
	})
	restart(1, foreignCert, foreignKey)
	if failures := storm(12); len(failures) > 0 {
		t.Errorf("after its restart: %q", failures)
	}

	command("cluster", "retry-direct")
	if failures := storm(12); len(failures) != 1 {
		t.Errorf("after a retry without a repair: %q", failures)
	}
	restart(1, cert, key)
	if failures := storm(12); len(failures) > 0 ||
		nodetest.ReadMetric(t, nodes[1], "glimpse_direct_arrivals_total") == 0 {
		t.Errorf("with the right certificate: %q, or no client arrives", failures)
	}
}

// A closed port stands for a firewall that lets only the load balancer in.
func TestNovaBootsIfItReachesNoNode(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/nova")
	closed, err := testenv.FreePort()
	testkit.Must(t, err)
	n := testenv.Glimpse(t, append(slices.Clone(nodetest.DirectSettings), fmt.Sprint("cluster.advertise.api=127.0.0.1:", closed))...)
	file, id := filepath.Join(t.TempDir(), "image"), nodetest.On(t, n.API).Create("direct", "raw")
	nodetest.WriteRandom(t, file, 100_000)
	nodetest.On(t, n.API).Upload(id, file)
	out := testenv.Run(t, nil, "/usr/bin/python3", "-c", novaDownloads, "http://"+testenv.HAProxy(t, n), os.DevNull, id, file, "1", "12")
	if strings.Count(out, "boot: ok") != 12 {
		t.Error(out)
	}
	testkit.WaitUntil(t, "the log names the firewall", func() bool { return strings.Contains(n.Log(), "did not arrive") })
}

// These nodes have no database. One has a closed port, and one a certificate that Nova does not trust.
func TestNovaBootsDespiteBadNodesInFrontOfGlance(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/nova")
	testenv.Need(t, "glance-api", "mariadbd")
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	glance := testenv.Glance(t, dsn, t.TempDir())
	cert, key := testenv.Certificate(t)
	foreignCert, foreignKey := testenv.Certificate(t)
	var nodes []*testenv.Node
	join := ""
	for _, c := range []struct{ name, host, cert, key string }{
		{"good", "127.0.0.1", cert, key}, {"closed", "127.0.0.2", cert, key}, {"untrusted", "127.0.0.1", foreignCert, foreignKey},
	} {
		port, err := testenv.FreePort()
		testkit.Must(t, err)
		nodes = append(nodes, testenv.Glimpse(t, slices.Concat(
			testenv.MemberSettings(t, c.name, glance.URL(""), join, t.TempDir()), nodetest.DirectSettings, []string{
				fmt.Sprintf("listen.tls.address=%s:%d", c.host, port), fmt.Sprint("cluster.advertise.api=127.0.0.1:", port),
				"listen.tls.cert=" + c.cert, "listen.tls.key=" + c.key,
			})...))
		join = nodetest.SettingOf(nodes[0], "listen.gossip")
	}
	nodetest.WaitForCluster(t, nodes...)
	_, balancer := testenv.HAProxyWithTLS(t, cert, key, nodes...)
	file, id := filepath.Join(t.TempDir(), "image"), nodetest.On(t, glance.Addr).Create("direct", "raw")
	nodetest.WriteRandom(t, file, 100_000)
	nodetest.On(t, glance.Addr).Upload(id, file)

	const clients = 12
	var failures []string
	for first := 1; ; first += clients {
		failures = append(failures, failedBoots(t, balancer, cert, id, file, first, clients)...)
		status := testenv.Run(t, nil, testenv.Binary(t), append([]string{"cluster", "status"}, nodes[0].Args()...)...)
		if strings.Contains(status, "did not arrive") && strings.Contains(status, "did not trust its certificate") &&
			nodetest.ReadMetric(t, nodes[0], "glimpse_direct_arrivals_total") > 0 {
			break
		}
		if first > 10*clients { // usually, the first storm tries all nodes
			t.Fatalf("the status does not name both bad nodes, or no client arrives at the good one: %s", status)
		}
	}
	if !slices.Equal(failures, []string{"boot: SSLError"}) {
		t.Errorf("failed boots: %q", failures)
	}
}
