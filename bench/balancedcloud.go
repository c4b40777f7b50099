package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"glimpse/bench/testenv"
)

// balancedCloud is a Glance and a cluster behind one HAProxy. Each of these servers has its own machine in one LAN.
// The database and the image store are outside the LAN. All clients run in the namespace of the switch, and share its address.
type balancedCloud struct {
	*stormCluster
	lan      *testenv.LAN
	balancer testenv.Machine
	machines []testenv.Machine // of the nodes
	glance   *glimpse          // may be nil
}

// Ports of the load balancer.
const glimpsePort, glancePort = 9292, 9293

const haproxyDefaults = `global
  nbthread 1
defaults
  mode http
  balance leastconn
  timeout connect 5s
  timeout client 20m
  timeout server 20m
  option forwardfor
  option redispatch 1
  retries 3
`

const glanceBackend = `listen glance
  bind :%d
  server glance %s:9292
`

const glimpseBackend = `listen glimpse
  bind :%d
  http-request set-header X-Forwarded-Proto http
`

// startBalancedCloud starts no Glance if glance is nil.
func (l *workload) startBalancedCloud(nodes, mbit int, glance *testenv.GlanceRelease) *balancedCloud {
	c := &balancedCloud{stormCluster: &stormCluster{}, lan: testenv.NewLAN(l, mbit)}
	c.balancer = c.lan.AddMachine()
	var config strings.Builder
	config.WriteString(haproxyDefaults)
	if glance != nil {
		fmt.Fprintf(&config, glanceBackend, glancePort, l.addGlance(c, glance))
	}
	fmt.Fprintf(&config, glimpseBackend, glimpsePort)
	dsn, store, secrets := testenv.MariaDB(l), l.TempDir(), l.TempDir()
	l.run(l.binary, "cluster", "init", "--label", "bench", "--dir", secrets)
	for i := range nodes {
		fmt.Fprintf(&config, "  server n%d %s:9292\n", i+1, l.addNode(c, dsn, store, secrets))
	}
	l.restartNodes(c)

	l.startHAProxy(c.balancer.Namespace, config.String())
	outside := fmt.Sprint("127.0.0.1:", l.freePort())
	l.forward(nil, outside, c.balancer.Namespace, fmt.Sprint("127.0.0.1:", glimpsePort))
	l.check(waitFor(l.ctx, "http://"+outside+"/healthcheck"))
	return c
}

func (l *workload) startHAProxy(in *testenv.Namespace, config string) {
	testenv.Need(l, "haproxy")
	dir := l.TempDir()
	l.reportConfig("haproxy", config)
	l.check(os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(config), 0o600))
	l.check(inNamespace(in, func() error {
		p, err := start(dir, "haproxy", "-db", "-f", filepath.Join(dir, "haproxy.cfg"))
		if err == nil {
			l.Cleanup(p.stop)
		}
		return err
	}))
}

// inNamespace calls f in a network namespace. nil is the namespace of this program.
func inNamespace(n *testenv.Namespace, f func() error) error {
	if n == nil {
		return f()
	}
	return n.Do(f)
}

// addGlance starts a Glance with its cache, and returns its address in the LAN.
func (l *workload) addGlance(c *balancedCloud, glance *testenv.GlanceRelease) string {
	dsn, m := testenv.MariaDB(l), c.lan.AddMachine()
	glance.CreateTables(l, dsn)
	server := glance.Start(l, dsn, l.TempDir(), "[DEFAULT]", "image_cache_dir = "+l.TempDir(),
		"image_cache_driver = sqlite", "[paste_deploy]", "flavor = caching")
	running, err := os.FindProcess(server.PID())
	l.check(err)
	c.glance = &glimpse{process: &process{&exec.Cmd{Process: running}}, base: server.URL("")}
	l.forward(m.Namespace, m.IP+":9292", nil, server.Addr)
	return m.IP
}

// addNode prepares a node, and returns its address in the LAN.
func (l *workload) addNode(c *balancedCloud, dsn, store, secrets string) string {
	m, own := c.lan.AddMachine(), l.TempDir()
	c.machines = append(c.machines, m)
	g := l.newNode(
		"listen.api="+m.IP+":9292", "listen.peer="+m.IP+":9293", "listen.gossip="+m.IP+":7946", "auth.force=true",
		"cluster.label=bench", "cluster.join=["+c.machines[0].IP+":7946]", "cluster.keyring_file="+secrets+"/gossip.keys",
		"cluster.tls.ca="+secrets+"/ca.pem", "cluster.tls.cert="+own+"/node.pem", "cluster.tls.key="+own+"/node-key.pem",
		"registry.url="+dsn, "stores.main.path="+store, "stores.main.shared=true", "stores.main.cache=on",
		"log.trusted_proxies=["+c.balancer.IP+"/32]", "api.direct_downloads=[{network: "+testenv.LANNetwork+"}]",
		"api.compress_downloads=[zstd, gzip]",
	)
	l.run(l.binary, g.arguments("cluster", "cert", "--ca", secrets+"/ca.pem", "--ca-key", secrets+"/ca-key.pem")...)
	database, err := url.Parse(dsn)
	l.check(err)
	ops := fmt.Sprint("127.0.0.1:", g.ops)
	l.forward(m.Namespace, database.Host, nil, database.Host)
	l.forward(nil, ops, m.Namespace, ops)
	l.forward(nil, fmt.Sprint("127.0.0.1:", g.api), m.Namespace, m.IP+":9292")
	c.nodes, c.servers = append(c.nodes, g), append(c.servers, g)
	return m.IP
}

// restartNodes starts all nodes with empty caches. The nodes still know whether clients reach them.
func (l *workload) restartNodes(c *balancedCloud) { l.restartWithout(c, len(c.nodes), "cache") }

// restartNewNodes stops all nodes, and starts the first count nodes as if they had never seen a client.
func (l *workload) restartNewNodes(c *balancedCloud, count int) {
	l.restartWithout(c, count, "cache", "direct-downloads.json")
}

// restartWithout stops all nodes, removes files from their data folders, and starts the first count nodes.
func (l *workload) restartWithout(c *balancedCloud, count int, files ...string) {
	for _, g := range c.nodes {
		g.stop()
		for _, name := range files {
			l.check(os.RemoveAll(filepath.Join(g.dir, name)))
		}
	}
	running := stormCluster{nodes: c.nodes[:count]}
	for i, g := range running.nodes {
		l.check(c.machines[i].Do(g.launch))
		l.check(g.waitUntilReady(l.ctx))
	}
	l.check(running.waitForMembers(l.ctx))
}

// forward connects an address in one namespace with a server in another one. nil is the namespace of this program.
func (l *workload) forward(in *testenv.Namespace, address string, to *testenv.Namespace, server string) {
	dial := func(ctx context.Context) (net.Conn, error) {
		if to == nil {
			return new(net.Dialer).DialContext(ctx, "tcp", server)
		}
		return to.Dial(ctx, server)
	}
	listen := func() error {
		l.startProxy(address, dial, func(_ context.Context, to, from net.Conn, _ bool) error {
			_, err := io.Copy(to, from)
			return err
		})
		return nil
	}
	l.check(inNamespace(in, listen))
}

// endpoint returns the address of the load balancer for clients in the LAN.
func (c *balancedCloud) endpoint(port int) string {
	return fmt.Sprintf("http://%s:%d", c.balancer.IP, port)
}
