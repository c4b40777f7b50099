package clients

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// allocated returns the disk space of a file.
func allocated(t *testing.T, file string) int64 {
	t.Helper()
	st, err := os.Stat(file)
	testkit.Must(t, err)
	return st.Sys().(*syscall.Stat_t).Blocks * 512
}

// checkUntouched fails the test if a pull has changed the file.
func checkUntouched(t *testing.T, file string) {
	t.Helper()
	left, err := filepath.Glob(file + "?*")
	testkit.Must(t, err)
	if len(left) > 0 {
		t.Errorf("remaining files: %v", left)
	}
}

func TestPullFromOneNode(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a, dir := nodetest.On(t, n.API), t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	data := nodetest.WriteSparse(t, in, 100<<20+777)
	id := a.Create("pulled", "raw")
	a.Upload(id, in)
	p := nodetest.CommandRunner{T: t, Endpoint: n.URL("")}
	_, said := p.MustRun("pull", "pulled", out)
	t.Log(said)
	nodetest.CheckEqualFiles(t, in, out)
	checkUntouched(t, out)
	if got := allocated(t, out); got > data+data/4 {
		t.Errorf("%d bytes on disk, %d are data", got, data)
	}
	if !strings.Contains(said, "all chunks are correct") {
		t.Error(said)
	}
	if sent := nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="memory"}`) + nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="origin"}`) + nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="disk"}`); sent > float64(data)*2 {
		t.Errorf("%.0f bytes were sent for %d of data", sent, data) // the node sends whole chunks
	}
	p.CheckOutput(in, "pull", "-q", id, "-")
	// An existing file is replaced.
	testkit.Must(t, os.WriteFile(out, []byte("before"), 0o600))
	if _, said := p.MustRun("pull", "--verify-hash", id, out); !strings.Contains(said, "sha512 is correct") {
		t.Error(said)
	}
	nodetest.CheckEqualFiles(t, in, out)
}
