//go:build servers

package systest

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
)

// On a terminal, a progress bar shows the rate and the remaining time.
func TestPullShowsProgress(t *testing.T) {
	t.Parallel()
	n, out := testenv.Glimpse(t), filepath.Join(t.TempDir(), "out")
	id, _ := createImage(t, n, 36<<20)
	testenv.Need(t, "script")
	via := newThrottlingProxy(t)
	via.to.Store(&n.API)
	via.rate.Store(16 << 20)
	shown := testenv.Run(t, []string{"OS_IMAGE_ENDPOINT=http://" + via.Addr}, "script", "-qec", testenv.Binary(t)+" pull --streams 1 "+id+" "+out, "/dev/null")
	if !regexp.MustCompile(`pulling +\d+% .*\d [MG]i?B/s\).*\[\d+s:\d+s\]`).MatchString(shown) {
		t.Errorf("on a terminal: %q", shown)
	}
}

func TestPullWritesRawDisks(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	checkPulledDisk(t, on(t, n.API), commandRunner{t: t, endpoint: n.URL("")})
}

// checkPulledDisk pulls the disk in a qcow2 image, and the one in a raw image.
func checkPulledDisk(t *testing.T, a api, p commandRunner) {
	t.Helper()
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	disk, out := filepath.Join(dir, "disk"), filepath.Join(dir, "out")
	data := sparse(t, disk, 20<<20+512)
	qcow2 := filepath.Join(dir, "qcow2")
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-O", "qcow2", disk, qcow2)
	for format, file := range map[string]string{"qcow2": qcow2, "raw": disk} {
		id := a.create("disk-"+format, format)
		a.upload(id, file)
		if _, said := p.mustRun("pull", "--raw", id, out); !strings.Contains(said, "20 MiB") || !strings.Contains(said, "all chunks are correct") {
			t.Error(said)
		}
		testenv.Run(t, nil, "cmp", disk, out)
		checkUntouched(t, out)
		if got := allocated(t, out); got > data+data/4 {
			t.Errorf("%s: %d bytes on disk, %d are data", format, got, data)
		}
		p.checkOutput(disk, "pull", "-q", "--raw", id, "-")
	}
	vmdk := filepath.Join(dir, "vmdk")
	testenv.Run(t, nil, "qemu-img", "convert", "-O", "vmdk", disk, vmdk)
	id := a.create("disk-vmdk", "vmdk")
	a.upload(id, vmdk)
	if code, _, said := p.run("pull", "--raw", id, out); code != 1 || !strings.Contains(said, "qemu-img convert") {
		t.Errorf("a VMDK image: %d, %s", code, said)
	}
}

// createImage uploads a new file through a node.
func createImage(t *testing.T, n *testenv.Node, size int64) (id, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "in")
	random(t, file, size)
	a := on(t, n.API)
	id = a.create("pullable", "raw")
	a.upload(id, file)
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
	taps     []*throttlingProxy
	size     int64
	id, file string
}

// to returns a command runner for one node of the cluster.
func (c *pullCluster) to(t *testing.T, node int) (p commandRunner, out string) {
	return commandRunner{t: t, endpoint: "http://" + c.taps[node].Addr}, filepath.Join(t.TempDir(), "out")
}

// rate limits each response of all nodes, in bytes per second.
func (c *pullCluster) rate(n int64) {
	for _, p := range c.taps {
		p.rate.Store(n)
		p.sent.Store(0)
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
		_, text := on(t, c.nodes[0].API).text("GET", "/glimpse/v1/nodes", "")
		return strings.Count(text, `"rtt_ms"`) == 2 && strings.Contains(text, c.taps[1].Addr) && strings.Contains(text, c.taps[2].Addr)
	})
}

// nodeDies kills one of three nodes while a pull reads from it. The pull continues from the
// other nodes and downloads no chunk twice.
func (c *pullCluster) nodeDies(t *testing.T) {
	c.rate(8 << 20)
	p, out := c.to(t, 0)
	cmd := p.command(t.Context(), "pull", c.id, out)
	var said bytes.Buffer
	cmd.Stderr = &said
	testkit.Must(t, cmd.Start())
	waitForSize(t, out, 24<<20)
	c.nodes[2].Kill()
	for _, p := range c.taps {
		p.rate.Store(0)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v: %s", err, &said)
	}
	testenv.Run(t, nil, "cmp", c.file, out)
	checkUntouched(t, out)
	sum := int64(0)
	for i, p := range c.taps {
		t.Logf("node %d gave %d bytes", i+1, p.sent.Load())
		if p.sent.Load() == 0 {
			t.Errorf("node %d sent nothing: the pull is not parallel", i+1)
		}
		sum += p.sent.Load()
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
	cmd := p.command(t.Context(), "pull", "-q", c.id, out)
	testkit.Must(t, cmd.Start())
	waitForSize(t, out, 68<<20) // up to 32 MiB of it are in unfinished chunks
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	if _, err := os.Stat(out); !os.IsNotExist(err) {
		t.Errorf("a killed pull leaves a file: %v", err)
	}
	testkit.Must(t, flip(out+".part", 3, 1))
	before := c.sent()
	c.rate(0)
	_, said := p.mustRun("pull", c.id, out)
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
		sum += p.sent.Load()
	}
	return sum
}

// checkDamagedTransfer lets a proxy damage data. The pull detects the wrong digest and reads
// the chunk from another node.
func (c *pullCluster) checkDamagedTransfer(t *testing.T) {
	c.taps[1].flip.Store(3 << 20)
	for _, dest := range []string{"file", "pipe"} {
		p, out := c.to(t, 1)
		if dest == "file" {
			_, said := p.mustRun("pull", c.id, out)
			t.Log(said)
			if !strings.Contains(said, "with wrong data downloaded again") {
				t.Error("nothing was found wrong")
			}
		} else {
			text, said := p.mustRun("pull", c.id, "-")
			t.Log(said)
			testkit.Must(t, os.WriteFile(out, []byte(text), 0o600))
		}
		testenv.Run(t, nil, "cmp", c.file, out)
	}
	t.Logf("%d bits were flipped", c.taps[1].flips.Load())
	if c.taps[1].flips.Load() == 0 {
		t.Error("no bit was flipped")
	}
	// If all nodes send damaged data, the pull creates no file.
	for _, p := range c.taps {
		p.flip.Store(1 << 20)
		defer p.flip.Store(0)
	}
	p, out := c.to(t, 0)
	code, _, said := p.run("pull", "-q", c.id, out)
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
	via := newThrottlingProxy(t)
	via.to.Store(&g.Addr)
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	sparse(t, in, 40<<20+777)
	p := commandRunner{t: t, endpoint: "http://" + via.Addr}
	made, said := p.mustRun("push", in, "--name", "pushed", "-p", "color=red", "--tag", "x")
	t.Log(said)
	id := strings.TrimSpace(made)
	if m := on(t, g.Addr).show(id); m["status"] != "active" || m["color"] != "red" || m["disk_format"] != "raw" {
		t.Errorf("pushed: %v", m)
	}
	_, said = p.mustRun("pull", "pushed", out)
	t.Log(said)
	testenv.Run(t, nil, "cmp", in, out)
	checkUntouched(t, out)
	if got := allocated(t, out); got > 30<<20 {
		t.Errorf("%d bytes on disk", got)
	}
	testkit.Must(t, os.Remove(out))

	via.rate.Store(8 << 20)
	cmd := p.command(t.Context(), "pull", "-q", id, out)
	testkit.Must(t, cmd.Start())
	testkit.WaitUntil(t, "the pull is running", func() bool { st, err := os.Stat(out + ".part"); return err == nil && st.Size() > 16<<20 })
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	via.rate.Store(0)
	via.sent.Store(0)
	_, said = p.mustRun("pull", id, out)
	t.Log(said)
	testenv.Run(t, nil, "cmp", in, out)
	if got := via.sent.Load(); got > 25<<20 {
		t.Errorf("%d bytes were given again", got)
	}
	testkit.Must(t, flip(filepath.Join(folder, id), 7, 1))
	if code, _, said := p.run("pull", "-q", id, filepath.Join(dir, "wrong")); code != 5 {
		t.Errorf("data that differs from the record: %d %s", code, said)
	}
}
