//go:build servers

package openstack

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// pageMachine is a machine of docs/adopting.md: a folder instead of the root, and an address on loopback.
type pageMachine struct {
	*testing.T
	name, root, address string
	node                *testenv.Node
	page                *adoptPage
}

// adoptPage runs the commands of the page, with the names and addresses of the test.
type adoptPage struct {
	blocks         map[string]string
	names          []string // pairs of a text of the page and its replacement
	prelude        string
	commands, keys int
}

// run runs a block. The test itself does the work of systemctl.
func (m *pageMachine) run(block string) (output string) {
	m.Helper()
	text := strings.ReplaceAll(m.page.blocks[block], "\\\n", "")
	if text == "" {
		m.Fatalf("the page lacks the block %s", block)
	}
	replacer := strings.NewReplacer(append([]string{
		"/etc/glimpse", m.root + "/etc", "/var/lib/glimpse", m.root + "/data", "10.0.0.11", m.address,
		"join n1.invitation", "join " + m.name + ".invitation --user root --address " + m.address + " --set data_dir=" + m.root + "/data",
		"glimpse adopt", "glimpse adopt --user root",
	}, m.page.names...)...)
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); line {
		case "", "systemctl enable glimpse":
		case "systemctl restart glimpse":
			m.node.Start()
		case "systemctl stop glimpse", "systemctl disable --now glimpse":
			m.node.Stop()
		default:
			m.page.commands++
			m.page.keys += strings.Count(line, "--set ")
			script := m.page.prelude + "export GLIMPSE_CONFIG=" + m.root + "/etc/glimpse.yaml\n" + replacer.Replace(line)
			if strings.HasPrefix(line, "glimpse doctor") {
				output += m.runDoctor(script)
			} else {
				output += testenv.RunShell(m, m.root, script)
			}
			if m.Failed() {
				m.FailNow()
			}
		}
	}
	return output
}

// lateAnswer matches the findings that a busy machine causes. The time limits of the doctor have no setting.
var lateAnswer = regexp.MustCompile(`deadline exceeded|in time|did not end within|has not (answered|validated)`)

// runDoctor waits until the servers answer the doctor in time. Each other finding fails the test at once.
func (m *pageMachine) runDoctor(script string) (output string) {
	m.Helper()
	testkit.Eventually(m, func() (bool, string) {
		var err error
		output, err = testenv.TryRun(m, nil, "bash", "-euc", script)
		for line := range strings.Lines(output) {
			if strings.HasPrefix(line, "FINDING:") && !lateAnswer.MatchString(line) {
				m.Fatal(output)
			}
		}
		return err == nil, fmt.Sprint(output, err)
	})
	return output
}

// The commands of docs/adopting.md lead from a running Glance through a trial to three nodes behind HAProxy, and back.
// testenv.Installation runs the commands for TLS.
func TestPageLeadsFromGlanceToClusterAndBack(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd", "mariadb", "mariadb-dump", "haproxy", "openstack", "curl")
	k, dsn, folder, dir := testenv.Keystone(t), testenv.MariaDB(t), t.TempDir(), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder, "[DEFAULT]", "enabled_backends =", "[glance_store]", "filesystem_store_datadir = "+folder)
	theirs, file := nodetest.On(t, g.Addr), filepath.Join(dir, "image")
	const size = 3 << 20
	nodetest.WriteRandom(t, file, size)
	first := theirs.Create("first", "raw")
	theirs.Upload(first, file)

	db, err := url.Parse(dsn)
	testkit.Must(t, err)
	conf, login := filepath.Join(dir, "glance-api.conf"), " --no-defaults -h127.0.0.1 -P"+db.Port()+` -uglimpse -pglimpse "$@"; }`+"\n"
	page := &adoptPage{
		blocks: testenv.DocBlocks(t, "console"),
		names: []string{
			"/etc/glance/glance-api.conf", conf, "glance_trial", db.Path[1:] + "_trial", "glance@'%'", "glimpse@'127.0.0.1'",
			"glance |", db.Path[1:] + " |", "10.0.0.2/32", "127.0.0.1/32", "10.1.0.0/16", "127.0.0.0/8",
		},
		prelude: "mariadb() { command mariadb" + login + "mariadb-dump() { command mariadb-dump" + login +
			"glimpse() { " + testenv.Binary(t) + ` "$@"; }` + "\nexport " + strings.Join(k.Env("admin", "secret", "admin"), " ") + "\n",
	}
	// --grant-access must not change this machine: the user root needs no group, and this systemctl knows no service.
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\nexit 1\n"), 0o755))
	page.prelude += "export PATH=" + dir + ":$PATH\n"
	var machines []*pageMachine
	var nodes []*testenv.Node
	for i := range 3 {
		m := &pageMachine{T: t, name: fmt.Sprint("n", i+1), root: t.TempDir(), page: page}
		m.address = fmt.Sprintf("127.%d.%d.1%d", 100+os.Getpid()>>8%100, os.Getpid()%256, i+1) // the page has fixed ports
		testkit.Must(t, os.Mkdir(m.root+"/etc", 0o755))
		m.node = testenv.NewGlimpseFromFile(t, m.root+"/etc/glimpse.yaml", m.root+"/data", m.address+":9392", m.address+":9294")
		machines, nodes = append(machines, m), append(nodes, m.node)
	}
	n1 := machines[0]
	// The folder is on no NFS, and the machines share one kernel. The section glimpse has the keys for these differences.
	text := fmt.Sprintf(glanceWithKeystone, strings.TrimPrefix(dsn, "mysql"), k.URL, "glancepw", folder) +
		fmt.Sprintf("[DEFAULT]\nbind_host = %[1]s\n[glimpse]\nstores.file.shared = true\ndata_dir = %[2]s/data\nlisten.ops = %[1]s:9294\n", n1.address, n1.root) +
		"cache.memory.size = 256MiB\ncache.disk.size = 64MiB\ncache.disk.min_free = 0%\nlimits.shutdown_delay = 0s\n"
	testkit.Must(t, os.WriteFile(conf, []byte(text), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "policy.yaml"), []byte(`modify_image: "!"`), 0o600))
	admin := k.Token(t, "admin", "secret", "admin")

	n1.run("copydatabase")
	n1.run("adopttrial")
	if out := n1.run("usetrial"); !strings.Contains(out, first) {
		t.Errorf("the trial lacks the image of Glance: %s", out)
	}
	if code, body := nodetest.On(t, n1.node.API).WithToken(admin).Text("DELETE", "/v2/images/"+first, ""); code != 204 {
		t.Errorf("%d %s", code, body)
	}
	n1.run("endtrial")
	theirs.CheckDownload(first, file)

	page.commands, page.keys = 0, 0
	testkit.Must(t, os.WriteFile(n1.root+"/etc/glimpse.yaml", nil, 0o600)) // GLIMPSE_CONFIG must exist
	n1.run("invite")
	testkit.Must(t, os.Remove(n1.root+"/etc/glimpse.yaml"))
	for _, m := range machines {
		testkit.Must(t, os.Rename(filepath.Join(n1.root, m.name+".invitation"), filepath.Join(m.root, m.name+".invitation")))
	}
	for _, m := range machines {
		m.run("join")
	}
	nodetest.WaitForCluster(t, nodes...)
	for _, n := range nodes {
		testkit.WaitUntil(t, "the node waits for the claim", func() bool { return nodetest.AsksForClaim(t, n) })
	}
	if out := machines[1].run("claim"); !strings.Contains(out, "; 3 could not before") {
		t.Errorf("the nodes have not waited for the claim: %s", out)
	}
	for _, n := range nodes {
		waitUntilDeletes(t, n)
	}
	machines[2].run("doctor")
	if page.commands > 10 || page.keys > 3 {
		t.Errorf("the way to the cluster has %d commands and %d keys", page.commands, page.keys)
	}

	// The health checks of testenv.HAProxy have only 100 ms.
	balancer := testenv.HAProxyWithTimeout(t, testkit.WaitLimit, nodes...)
	for _, n := range nodes {
		testkit.Eventually(t, func() (bool, string) { // Keystone can be too slow for the first validation
			code, body := nodetest.On(t, n.API).WithToken(admin).Text("GET", "/v2/images", "")
			return code == 200, body
		})
	}
	ours := nodetest.On(t, balancer).WithToken(admin)
	second := ours.Create("second", "raw")
	ours.Upload(second, file)
	for _, n := range nodes {
		direct := nodetest.On(t, n.API).WithToken(admin)
		direct.CheckDownload(first, file)
		if code, _ := direct.Text("PUT", "/v2/images/"+second+"/tags/x", ""); code != 403 {
			t.Errorf("%s lacks Glance's policy: %d", n.API, code)
		}
	}
	// A node sends the data itself if the other nodes answer late.
	directBytes := func() (sum float64) {
		for _, n := range nodes {
			testkit.WaitUntil(t, "the downloads are counted", func() bool {
				_, status := nodetest.On(t, n.Ops).Text("GET", "/status.json", "")
				return strings.Contains(status, `"transfers":[]`)
			})
			sum += nodetest.ReadMetric(t, n, "glimpse_direct_bytes_total")
		}
		return sum
	}
	testkit.Eventually(t, func() (bool, string) {
		before := directBytes()
		out, err := testenv.TryRun(t, k.Env("admin", "secret", "admin"),
			"/usr/bin/python3", "-c", nodetest.StockDownloads,
			"http://"+balancer, first, dir)
		if err != nil && !regexp.MustCompile(`\b503\b`).MatchString(err.Error()) { // 503: Keystone has been too slow
			t.Fatal(out, err)
		}
		got := directBytes() - before
		return err == nil && got == 2*size, fmt.Sprintf("%.0f bytes of two downloads were direct: %s", got, out)
	})
	nodetest.CheckEqualFiles(t, file, filepath.Join(dir, "glanceclient"))
	machines[1].run("doctor")

	for _, m := range machines {
		m.run("back")
	}
	theirs.CheckDownload(first, file)
	theirs.CheckDownload(second, file)
}

// waitUntilDeletes waits until the node may delete stored data, and its status says so.
func waitUntilDeletes(t *testing.T, n *testenv.Node) {
	t.Helper()
	testkit.WaitUntil(t, "the node may delete stored data", func() bool {
		return nodetest.RunService(t, n, "reaper") == nil && !nodetest.AsksForClaim(t, n)
	})
}
