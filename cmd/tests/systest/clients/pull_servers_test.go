//go:build servers

package clients

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// On a terminal, a progress bar shows the rate and the remaining time.
func TestPullShowsProgress(t *testing.T) {
	t.Parallel()
	n, out := testenv.Glimpse(t), filepath.Join(t.TempDir(), "out")
	id, _ := createImage(t, n, 36<<20)
	testenv.Need(t, "script")
	via := faulttest.NewThrottlingProxy(t)
	via.To.Store(&n.API)
	via.Rate.Store(16 << 20)
	shown := testenv.Run(t, []string{"OS_IMAGE_ENDPOINT=http://" + via.Addr}, "script", "-qec", testenv.Binary(t)+" pull --streams 1 "+id+" "+out, "/dev/null")
	if !regexp.MustCompile(`pulling +\d+% .*\d [MG]i?B/s\).*\[\d+s:\d+s\]`).MatchString(shown) {
		t.Errorf("on a terminal: %q", shown)
	}
}

func TestPullWritesRawDisks(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	checkPulledDisk(t, nodetest.On(t, n.API), nodetest.CommandRunner{T: t, Endpoint: n.URL("")})
}

// checkPulledDisk pulls the disk in a qcow2 image, and the one in a raw image.
func checkPulledDisk(t *testing.T, a nodetest.API, p nodetest.CommandRunner) {
	t.Helper()
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	disk, out := filepath.Join(dir, "disk"), filepath.Join(dir, "out")
	data := nodetest.WriteSparse(t, disk, 20<<20+512)
	qcow2 := filepath.Join(dir, "qcow2")
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-O", "qcow2", disk, qcow2)
	for format, file := range map[string]string{"qcow2": qcow2, "raw": disk} {
		id := a.Create("disk-"+format, format)
		a.Upload(id, file)
		if _, said := p.MustRun("pull", "--raw", id, out); !strings.Contains(said, "20 MiB") || !strings.Contains(said, "all chunks are correct") {
			t.Error(said)
		}
		testenv.Run(t, nil, "cmp", disk, out)
		checkUntouched(t, out)
		if got := allocated(t, out); got > data+data/4 {
			t.Errorf("%s: %d bytes on disk, %d are data", format, got, data)
		}
		p.CheckOutput(disk, "pull", "-q", "--raw", id, "-")
	}
	vmdk := filepath.Join(dir, "vmdk")
	testenv.Run(t, nil, "qemu-img", "convert", "-O", "vmdk", disk, vmdk)
	id := a.Create("disk-vmdk", "vmdk")
	a.Upload(id, vmdk)
	if code, _, said := p.Run("pull", "--raw", id, out); code != 1 || !strings.Contains(said, "qemu-img convert") {
		t.Errorf("a VMDK image: %d, %s", code, said)
	}
}

// createImage uploads a new file through a node.
func createImage(t *testing.T, n *testenv.Node, size int64) (id, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, size)
	a := nodetest.On(t, n.API)
	id = a.Create("pullable", "raw")
	a.Upload(id, file)
	return id, file
}

// waitForSize waits until a pull has written this many bytes.
func waitForSize(t *testing.T, file string, n int64) {
	t.Helper()
	testkit.WaitUntil(t, "the pull is running", func() bool {
		st, err := os.Stat(file + ".part")
		return err == nil && st.Sys().(*syscall.Stat_t).Blocks*512 >= n
	})
}

// pullCluster is a cluster with one image.
type pullCluster struct {
	nodes    []*testenv.Node
	taps     []*faulttest.ThrottlingProxy
	size     int64
	id, file string
}

// to returns a command runner for one node of the cluster.
func (c *pullCluster) to(t *testing.T, node int) (p nodetest.CommandRunner, out string) {
	return nodetest.CommandRunner{T: t, Endpoint: "http://" + c.taps[node].Addr}, filepath.Join(t.TempDir(), "out")
}

// rate limits each response of all nodes, in bytes per second.
func (c *pullCluster) rate(n int64) {
	for _, p := range c.taps {
		p.Rate.Store(n)
		p.Sent.Store(0)
	}
}

func TestPullAndPushWithACluster(t *testing.T) {
	t.Parallel()
	c := &pullCluster{size: 120<<20 + 777}
	c.nodes, c.taps = startThrottledCluster(t, 3)
	c.id, c.file = createImage(t, c.nodes[0], c.size)
	t.Run("the nodes are told", c.checkReportedNodes)
	t.Run("push", c.push)
	t.Run("a killed pull continues", c.killedPull)
	t.Run("spoilt chunks", c.checkDamagedTransfer)
	t.Run("a node dies", c.nodeDies)
}

func (c *pullCluster) checkReportedNodes(t *testing.T) {
	testkit.WaitUntil(t, "the gossip has measured", func() bool {
		_, text := nodetest.On(t, c.nodes[0].API).Text("GET", "/glimpse/v1/nodes", "")
		return strings.Count(text, `"rtt_ms"`) == 2 && strings.Contains(text, c.taps[1].Addr) && strings.Contains(text, c.taps[2].Addr)
	})
}

// nodeDies kills one of three nodes while a pull reads from it. The pull continues from the
// other nodes and downloads no chunk twice.
func (c *pullCluster) nodeDies(t *testing.T) {
	c.rate(8 << 20)
	p, out := c.to(t, 0)
	cmd := p.Command(t.Context(), "pull", c.id, out)
	var said bytes.Buffer
	cmd.Stderr = &said
	testkit.Must(t, cmd.Start())
	waitForSize(t, out, 24<<20)
	c.nodes[2].Kill()
	for _, p := range c.taps {
		p.Rate.Store(0)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v: %s", err, &said)
	}
	testenv.Run(t, nil, "cmp", c.file, out)
	checkUntouched(t, out)
	sum := int64(0)
	for i, p := range c.taps {
		t.Logf("node %d gave %d bytes", i+1, p.Sent.Load())
		if p.Sent.Load() == 0 {
			t.Errorf("node %d sent nothing: the pull is not parallel", i+1)
		}
		sum += p.Sent.Load()
	}
	t.Log(said.String())
	if !strings.Contains(said.String(), " failed") || sum > c.size*3/2 {
		t.Errorf("%d bytes were given for %d", sum, c.size)
	}
}

// killedPull checks that a killed pull continues with its partial file, and detects damaged
// data in it.
func (c *pullCluster) killedPull(t *testing.T) {
	c.rate(4 << 20)
	p, out := c.to(t, 0)
	cmd := p.Command(t.Context(), "pull", "-q", c.id, out)
	testkit.Must(t, cmd.Start())
	waitForSize(t, out, 68<<20) // up to 32 MiB of it are in unfinished chunks
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	if _, err := os.Stat(out); !os.IsNotExist(err) {
		t.Errorf("a killed pull leaves a file: %v", err)
	}
	testkit.Must(t, faulttest.FlipBit(out+".part", 3, 1))
	before := c.sent()
	c.rate(0)
	_, said := p.MustRun("pull", c.id, out)
	t.Log(said)
	testenv.Run(t, nil, "cmp", c.file, out)
	checkUntouched(t, out)
	if again := c.sent(); again > c.size-30<<20 || before < 40<<20 {
		t.Errorf("%d bytes before, %d of %d after: nothing was kept", before, again, c.size)
	}
}

// sent returns the number of bytes that the nodes have sent since the last call of rate.
func (c *pullCluster) sent() (sum int64) {
	for _, p := range c.taps {
		sum += p.Sent.Load()
	}
	return sum
}

// checkDamagedTransfer lets a proxy damage data. The pull detects the wrong digest and reads
// the chunk from another node.
func (c *pullCluster) checkDamagedTransfer(t *testing.T) {
	c.taps[1].Flip.Store(3 << 20)
	for _, dest := range []string{"file", "pipe"} {
		p, out := c.to(t, 1)
		if dest == "file" {
			_, said := p.MustRun("pull", c.id, out)
			t.Log(said)
			if !strings.Contains(said, "with wrong data downloaded again") {
				t.Error("nothing was found wrong")
			}
		} else {
			text, said := p.MustRun("pull", c.id, "-")
			t.Log(said)
			testkit.Must(t, os.WriteFile(out, []byte(text), 0o600))
		}
		testenv.Run(t, nil, "cmp", c.file, out)
	}
	t.Logf("%d bits were flipped", c.taps[1].Flips.Load())
	if c.taps[1].Flips.Load() == 0 {
		t.Error("no bit was flipped")
	}
	// If all nodes send damaged data, the pull creates no file.
	for _, p := range c.taps {
		p.Flip.Store(1 << 20)
		defer p.Flip.Store(0)
	}
	p, out := c.to(t, 0)
	code, _, said := p.Run("pull", "-q", c.id, out)
	if code != 5 {
		t.Errorf("damaged on all nodes: %d %s", code, said)
	}
	if _, err := os.Stat(out); !os.IsNotExist(err) {
		t.Errorf("the file exists: %v", err)
	}
}

// Glance has no manifests and only one node. The pull uses a single stream and checks the
// hash in the record. It continues after an interruption if the store supports ranges.
func TestPullAndPushWithGlance(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder)
	via := faulttest.NewThrottlingProxy(t)
	via.To.Store(&g.Addr)
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	nodetest.WriteSparse(t, in, 40<<20+777)
	p := nodetest.CommandRunner{T: t, Endpoint: "http://" + via.Addr}
	made, said := p.MustRun("push", in, "--name", "pushed", "-p", "color=red", "--tag", "x")
	t.Log(said)
	id := strings.TrimSpace(made)
	if m := nodetest.On(t, g.Addr).Show(id); m["status"] != "active" || m["color"] != "red" ||
		m["disk_format"] != "raw" {
		t.Errorf("pushed: %v", m)
	}
	_, said = p.MustRun("pull", "pushed", out)
	t.Log(said)
	testenv.Run(t, nil, "cmp", in, out)
	checkUntouched(t, out)
	if got := allocated(t, out); got > 30<<20 {
		t.Errorf("%d bytes on disk", got)
	}
	testkit.Must(t, os.Remove(out))

	via.Rate.Store(8 << 20)
	cmd := p.Command(t.Context(), "pull", "-q", id, out)
	testkit.Must(t, cmd.Start())
	testkit.WaitUntil(t, "the pull is running", func() bool { st, err := os.Stat(out + ".part"); return err == nil && st.Size() > 16<<20 })
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	via.Rate.Store(0)
	via.Sent.Store(0)
	_, said = p.MustRun("pull", id, out)
	t.Log(said)
	testenv.Run(t, nil, "cmp", in, out)
	if got := via.Sent.Load(); got > 25<<20 {
		t.Errorf("%d bytes were given again", got)
	}
	testkit.Must(t, faulttest.FlipBit(filepath.Join(folder, id), 7, 1))
	if code, _, said := p.Run("pull", "-q", id, filepath.Join(dir, "wrong")); code != 5 {
		t.Errorf("data that differs from the record: %d %s", code, said)
	}
}

// startThrottledCluster starts a cluster whose nodes report the proxies as their addresses.
func startThrottledCluster(
	t *testing.T, count int, more ...string,
) (nodes []*testenv.Node, taps []*faulttest.ThrottlingProxy) {
	t.Helper()
	dsn, images := testenv.MariaDB(t), t.TempDir()
	join := ""
	for i := range count {
		p := faulttest.NewThrottlingProxy(t)
		sets := append(testenv.MemberSettings(t, "n"+string(rune('1'+i)), dsn, join, images), append([]string{"cluster.advertise.api=" + p.Addr}, more...)...)
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, sets...)
		p.To.Store(&n.API)
		n.Start()
		nodes, taps = append(nodes, n), append(taps, p)
	}
	nodetest.WaitForCluster(t, nodes...)
	return nodes, taps
}
