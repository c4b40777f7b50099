//go:build servers

package clients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// push checks that a failed push leaves no image, and that the command detects the disk
// format from the data.
func (c *pullCluster) push(t *testing.T) {
	testenv.Need(t, "qemu-img")
	dir, in, nodes := t.TempDir(), c.file, c.nodes
	p, _ := c.to(t, 0)
	made, said := p.MustRun("push", in, "--name", "pushed")
	t.Log(said)
	id := strings.TrimSpace(made)
	if m := nodetest.On(t, nodes[1].API).Show(id); m["os_hash_value"] != nodetest.SHA512(t, in) || m["name"] != "pushed" || m["disk_format"] != "raw" {
		t.Errorf("%v", m)
	}
	made, _ = p.MustRun("push", "-q", in, "--streams", "3")
	if id := strings.TrimSpace(made); nodetest.On(t, nodes[1].API).Show(id)["os_hash_value"] != nodetest.SHA512(t, in) {
		t.Errorf("image %s, which was sent in parts, has another hash", id)
	}
	qcow := filepath.Join(dir, "disk")
	testenv.Run(t, nil, "qemu-img", "create", "-q", "-f", "qcow2", qcow, "1G")
	made, _ = p.MustRun("push", "-q", qcow)
	if m := nodetest.On(t, nodes[0].API).Show(strings.TrimSpace(made)); m["disk_format"] != "qcow2" || m["virtual_size"] != float64(1<<30) {
		t.Errorf("%v", m)
	}
	// Upload from standard input.
	cmd := p.Command(t.Context(), "push", "-q", "-", "--disk-format", "raw", "--name", "piped")
	f, err := os.Open(in)
	testkit.Must(t, err)
	defer f.Close()
	cmd.Stdin = f
	text, err := cmd.Output()
	testkit.Must(t, err)
	nodetest.On(t, nodes[0].API).CheckDownload(strings.TrimSpace(string(text)), in)

	// The service rejects data in another format.
	code, _, said := p.Run("push", "-q", in, "--disk-format", "qcow2", "--name", "refused")
	if code != 1 {
		t.Errorf("refused: %d %s", code, said)
	}
	// Interrupted upload.
	slow := p.Command(t.Context(), "push", "-q", "-", "--disk-format", "raw", "--name", "interrupted")
	r, w, err := os.Pipe()
	testkit.Must(t, err)
	defer w.Close()
	slow.Stdin = r
	var reason strings.Builder
	slow.Stderr = &reason
	testkit.Must(t, slow.Start())
	r.Close()
	_, err = w.Write(make([]byte, 1<<20))
	testkit.Must(t, err)
	testkit.WaitUntil(t, "the upload has begun", func() bool {
		_, text := nodetest.On(t, nodes[0].API).Text("GET", "/v2/images?name=interrupted", "")
		return strings.Contains(text, `"saving"`)
	})
	testkit.Must(t, slow.Process.Signal(os.Interrupt))
	_ = slow.Wait()
	if code := slow.ProcessState.ExitCode(); code != 130 || reason.String() != "glimpse: interrupted\n" {
		t.Errorf("interrupted: %d %s", code, reason.String())
	}
	_, list := nodetest.On(t, nodes[0].API).Text("GET", "/v2/images", "")
	for _, name := range []string{"refused", "interrupted"} {
		if strings.Contains(list, name) {
			t.Errorf("the failed push left an image: %s", list)
		}
	}
}
