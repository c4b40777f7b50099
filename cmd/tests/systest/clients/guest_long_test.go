//go:build long

package clients

import (
	"context"
	"crypto/sha1"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A Debian guest boots from Nova's image cache while its image arrives. The process that serves the cache and
// a node are killed in the middle. The guest runs without KVM, which takes some minutes.
func TestGuestBootsDespiteKills(t *testing.T) {
	testenv.Need(t, "qemu-img", "qemu-system-x86_64")
	testenv.NeedFile(t, "/dev/fuse")
	image := testenv.GuestImage(t)
	nodes := testenv.Cluster(t, 2)
	api, dir := nodetest.On(t, nodes[0].API), t.TempDir()
	id := api.Create("debian", "qcow2")
	api.Upload(id, image)

	cache := filepath.Join(dir, "_base")
	testkit.Must(t, os.Mkdir(cache, 0o755))
	mount := nodetest.CommandRunner{T: t, Endpoint: nodes[0].URL("")}.Command(context.WithoutCancel(t.Context()), "mount", "--data", filepath.Join(dir, "data"), cache)
	mount.Stderr = os.Stderr
	testkit.Must(t, mount.Start())
	t.Cleanup(func() {
		testkit.Must(t, mount.Process.Signal(syscall.SIGTERM))
		if err := mount.Wait(); mount.ProcessState.ExitCode() != 0 {
			t.Error(err)
		}
	})
	disk := filepath.Join(cache, fmt.Sprintf("%x", sha1.Sum([]byte(id))))
	testkit.WaitUntil(t, "the disk", func() bool { _, err := os.Stat(disk); return err == nil })
	overlay := filepath.Join(dir, "guest.qcow2")
	testenv.Run(t, nil, "qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", disk, overlay)
	console := filepath.Join(dir, "console")
	guest := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-accel", "tcg,thread=multi", "-cpu", "max", "-smp", "2", "-m", "1024",
		"-display", "none", "-nic", "none", "-no-reboot", "-serial", "file:"+console, "-drive", "file="+overlay+",if=virtio")
	guest.Stderr = os.Stderr
	guest.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	testkit.Must(t, guest.Start())
	begun, done := time.Now(), make(chan struct{})
	go func() { defer close(done); _ = guest.Wait() }()
	t.Cleanup(func() { _ = guest.Process.Kill(); <-done })
	t.Cleanup(func() {
		if b, _ := os.ReadFile(console); t.Failed() { // shows whether the guest waits for its disk or has given up by itself
			t.Logf("the console ends with: %s", b[max(0, len(b)-8<<10):])
		}
	})
	wait := func(text string) {
		t.Helper()
		testkit.WaitUntil(t, text, func() bool {
			b, _ := os.ReadFile(console)
			select {
			case <-done:
				t.Fatalf("qemu has ended: %s", b)
			default:
			}
			if strings.Contains(string(b), "I/O error") {
				t.Fatalf("the guest sees an error: %s", b)
			}
			return strings.Contains(string(b), text)
		})
		t.Logf("%s after %s", text, time.Since(begun).Round(time.Second))
	}
	wait("Run /init")
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", mount.Process.Pid))
	testkit.Must(t, err)
	killed := 0
	for _, file := range threads {
		children, err := os.ReadFile(file)
		testkit.Must(t, err)
		if worker, err := strconv.Atoi(strings.TrimSpace(string(children))); err == nil {
			testkit.Must(t, syscall.Kill(worker, syscall.SIGKILL))
			killed++
		}
	}
	if killed != 1 {
		t.Fatalf("%d processes serve the disk", killed)
	}
	wait("systemd[1]")
	nodes[0].Kill()
	// On a busy machine, the rest of the boot exceeds the limit of one wait. The last stage of cloud-init marks the
	// end. The prompt for a login may never come, because systemd gives up the serial port after 90 s.
	stages := []string{"Local File Systems", "running 'init'", "Basic System", "'modules:config'", "'modules:final'"}
	for _, stage := range stages {
		wait(stage)
	}
}
