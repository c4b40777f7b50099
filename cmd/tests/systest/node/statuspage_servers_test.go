//go:build servers

package node

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testenv/browser"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The page of one node shows all nodes, follows a download on another node, and reports nodes that
// fail.
func TestStatusPageFollowsCluster(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 2, "node.zone=east")
	p := browser.Open(t, "http://"+nodes[0].Ops, 1280)
	p.WaitForText("summary", "All 2 nodes work")

	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 64<<20)
	id := nodetest.On(t, nodes[0].API).Create("ubuntu <b>24.04</b>", "raw")
	nodetest.On(t, nodes[0].API).Upload(id, file)
	resp := nodetest.On(t, nodes[1].API).Do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	p.WaitForText("transfers", "ubuntu <b>24.04</b>")
	p.WaitForText("transfers", "1 download on n2")
	_, err := io.CopyN(io.Discard, resp.Body, 40<<20)
	testkit.Must(t, err)
	p.WaitFor("document.querySelector('#transfers progress')?.position > 0.6")
	_, err = io.Copy(io.Discard, resp.Body)
	testkit.Must(t, err)
	p.WaitForText("transfers", "None at the moment")
	// The upload fills the cache. On a busy machine, it can skip chunks, which the store then sends once.
	for _, n := range []*testenv.Node{nodes[0], nodes[1], nodes[0]} {
		again := nodetest.On(t, n.API).Do("GET", "/v2/images/"+id+"/file", nil)
		_, err = io.Copy(io.Discard, again.Body)
		again.Body.Close()
		testkit.Must(t, err)
	}
	const filled = `glimpse_origin_read_bytes_total{for="fill",store="main"}`
	fromStore := int(nodetest.ReadMetric(t, nodes[0], filled) + nodetest.ReadMetric(t, nodes[1], filled))
	percent := 100 * (256<<20 - fromStore) / (256 << 20)
	if percent < 75 {
		t.Errorf("the cache saves %d %% of four downloads, want at least 75 %%", percent)
	}
	saved := fmt.Sprint(percent, " %")
	p.WaitForText("total", saved)
	if m := p.Messages(); len(m) > 0 {
		t.Errorf("messages in the console: %q", m)
	}

	savings := saved + "  clients received 256 MiB, stores sent "
	if fromStore == 0 {
		savings += "nothing"
	}
	text := testenv.Run(t, nil, testenv.Binary(t), append([]string{"top", "--once"}, nodes[1].Args()...)...)
	if !strings.Contains(text, "OK  All 2 nodes work") || !strings.Contains(text, savings) {
		t.Errorf("glimpse top: %s", text)
	}
	testTopInTerminal(t, nodes[1])

	nodes[1].Kill()
	p.WaitForText("problems", "glimpse cluster forget n2")
	p.WaitForText("coverage", "The totals lack n2")
	p.WaitForText("summary", "1 of 2 nodes does not work")
	p.Capture("failed-node", 1280, "light")
	p.Capture("failed-phone", 375, "light")
	nodes[0].Kill()
	p.WaitForText("lost", "No connection to this node since")
	p.WaitFor(`!/works|ready/.test(["summary", "nodes", "stores"].map(id => document.getElementById(id).textContent))`)
	p.Capture("lost", 375, "light")
	nodes[0].Start()
	p.WaitFor("document.getElementById('lost').hidden")
}

// testTopInTerminal starts glimpse top in a terminal of 80 × 24 characters, and ends it with the key q.
func testTopInTerminal(t *testing.T, n *testenv.Node) {
	t.Helper()
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	testkit.Must(t, err)
	defer terminal.Close()
	testkit.Must(t, unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPTN)
	testkit.Must(t, err)
	testkit.Must(t, unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}))
	side, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), n.Binary(), append([]string{"top"}, n.Args()...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = side, side, side, append(testenv.Environ(), "TERM=xterm", "LC_ALL=C.UTF-8")
	testkit.Must(t, cmd.Start())
	side.Close()
	var shown strings.Builder
	buf := make([]byte, 16<<10)
	for pressed := false; ; {
		k, err := terminal.Read(buf)
		if err != nil { // the process has ended
			break
		}
		shown.Write(buf[:k])
		if !pressed && strings.Count(shown.String(), "\r\n") >= 23 { // the first screen is complete
			_, err := terminal.WriteString("q")
			testkit.Must(t, err)
			pressed = true
		}
	}
	testkit.Must(t, cmd.Wait())
	screens := strings.Split(shown.String(), "\x1b[H")
	if len(screens) < 2 || !strings.Contains(screens[1], "OK  All 2 nodes work") || strings.Count(screens[1], "\r\n") != 23 || !strings.HasSuffix(shown.String(), "\x1b[?1049l") {
		t.Errorf("glimpse top shows %q", shown.String())
	}
}

// A node leaves the gossip while the end of a download is in its send buffer, and still answers its operator then.
func TestNodeThatHasLeftStillShowsItself(t *testing.T) {
	t.Parallel()
	n, file := testenv.Cluster(t, 1)[0], filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 24<<10)
	id := nodetest.On(t, n.API).Create("small", "raw")
	nodetest.On(t, n.API).Upload(id, file)
	conn, err := testkit.DialWithSmallBuffer(t.Context(), n.API)
	testkit.Must(t, err)
	defer conn.Close()
	_, err = fmt.Fprintf(conn, "GET /v2/images/%s/file HTTP/1.1\r\nHost: localhost\r\n\r\n", id)
	testkit.Must(t, err)
	_, err = conn.Read(make([]byte, 1))
	testkit.Must(t, err)
	n.Signal(unix.SIGTERM)
	testkit.WaitUntil(t, "the node has left", func() bool {
		_, members := nodetest.On(t, n.Ops).Text("GET", "/cluster", "")
		return strings.Contains(members, `"nodes":[]`)
	})
	_, status := nodetest.On(t, n.Ops).Text("GET", "/status.json", "")
	if !strings.Contains(status, `"self":"n1"`) || !strings.Contains(status, "it is stopping, and no other node") {
		t.Error(status)
	}
	n.Kill()
}
