//go:build servers

package nbd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
)

func output(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
	return string(out)
}

func TestQemuCopiesDisk(t *testing.T) {
	testenv.Need(t, "qemu-img", "qemu-nbd")
	dir := t.TempDir()
	socket, file := filepath.Join(dir, "s"), filepath.Join(dir, "copy")
	d := newDisk(40<<20 + 512) // more than one request can read
	startServer(t, socket, d)
	if list := output(t, "qemu-nbd", "--list", "-k", socket); !strings.Contains(list, "export: 'image'") || !strings.Contains(list, "multi") {
		t.Error(list)
	}
	output(t, "qemu-img", "convert", "-m", "16", "-W", "-O", "raw", "nbd+unix:///image?socket="+socket, file)
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, d.data) {
		t.Errorf("the copy is different: %d bytes, %v", len(got), err)
	}
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "info", "nbd+unix:///other?socket="+socket).CombinedOutput(); err == nil {
		t.Errorf("another name: %s", out)
	}
}

func TestClientsSeeHoles(t *testing.T) {
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	socket, file := filepath.Join(dir, "s"), filepath.Join(dir, "copy")
	d := newDisk(5<<20 + 512)
	for i := range 6 {
		d.data[i<<20] = 1
	}
	clear(d.data[1<<20 : 3<<20])
	var read atomic.Int64
	d.wait = func(_ context.Context, off int64) error {
		if off >= 1<<20 && off < 3<<20 {
			read.Add(1)
		}
		return nil
	}
	startServer(t, socket, d)
	url := "nbd+unix:///image?socket=" + socket
	out := strings.Join(strings.Fields(output(t, "qemu-img", "map", "--output=json", url)), "")
	for _, want := range []string{`"start":0,"length":1048576,`, `"start":1048576,"length":2097152,`, `"zero":true,"data":false`, `"start":3145728,"length":2097664,`} {
		if !strings.Contains(out, want) {
			t.Errorf("no %s in %s", want, out)
		}
	}
	output(t, "qemu-img", "convert", "-O", "raw", url, file)
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, d.data) || read.Load() > 0 {
		t.Errorf("the copy has %d bytes, %v, %d reads of holes", len(got), err, read.Load())
	}
}

// The guest of a qemu with reconnect-delay waits while the server is replaced, also with requests that
// the former server has read.
func TestReadsContinueAfterRestart(t *testing.T) {
	testenv.Need(t, "qemu-io")
	socket := filepath.Join(t.TempDir(), "s")
	d := newDisk(1 << 20)
	var once sync.Once
	started := make(chan struct{})
	slow := d
	slow.wait = func(ctx context.Context, _ int64) error {
		once.Do(func() { close(started) })
		<-ctx.Done()
		return ctx.Err()
	}
	stop := startServer(t, socket, slow)
	cmd := exec.CommandContext(t.Context(), "qemu-io", "-r", "-c", "read -v 65536 16", "-c", "read -v 131072 16",
		fmt.Sprintf(`json:{"driver":"raw","file":{"driver":"nbd","server":{"type":"unix","path":%q},"reconnect-delay":60}}`, socket))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	<-started
	stop()
	startServer(t, socket, d)
	if err := cmd.Wait(); err != nil {
		t.Errorf("%v: %s", err, out.String())
	}
	for _, off := range []int{65536, 131072} {
		if line := fmt.Sprintf("%08x:  % x", off, d.data[off:off+16]); !strings.Contains(out.String(), line) {
			t.Errorf("no %q in %s", line, out.String())
		}
	}
}
