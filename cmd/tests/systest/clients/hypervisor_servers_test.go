//go:build servers

package clients

import (
	"bytes"
	"crypto/sha1"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// hypervisor is a host with glimpse mount. Tests with one are not parallel: while the mount has no worker, the open
// files of guests stop each start of a program.
type hypervisor struct {
	t                   *testing.T
	base, data, program string
	args                []string
	keeper              *exec.Cmd
}

func startHypervisor(t *testing.T, binary string, args ...string) *hypervisor {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	testenv.NeedFile(t, "/dev/fuse")
	dir := t.TempDir()
	h := &hypervisor{t: t, base: testenv.MountPoint(t), data: dir + "/disks", program: dir + "/glimpse", args: args}
	h.install(binary)
	h.start()
	t.Cleanup(func() { // also ends all reads that wait
		if h.keeper.ProcessState == nil {
			_ = h.keeper.Process.Signal(syscall.SIGSTOP)
			worker := h.worker()
			_ = h.keeper.Process.Kill()
			_ = h.keeper.Wait()
			if worker > 0 {
				_ = syscall.Kill(worker, syscall.SIGKILL)
			}
		}
		if t.Failed() {
			t.Log(h.log())
		}
	})
	testkit.WaitUntil(t, "the mount", h.isMounted)
	return h
}

func (h *hypervisor) isMounted() bool {
	var fs unix.Statfs_t
	return unix.Statfs(h.base, &fs) == nil && fs.Type == unix.FUSE_SUPER_MAGIC
}

// install replaces the program, as a package does.
func (h *hypervisor) install(binary string) {
	h.t.Helper()
	program, err := os.ReadFile(binary)
	testkit.Must(h.t, err)
	syscall.ForkLock.RLock() // a child with the open file would make the program busy
	err = os.WriteFile(h.program+".new", program, 0o755)
	syscall.ForkLock.RUnlock()
	testkit.Must(h.t, err)
	testkit.Must(h.t, os.Rename(h.program+".new", h.program))
}

func (h *hypervisor) start(args ...string) {
	h.t.Helper()
	log, err := os.OpenFile(h.program+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	testkit.Must(h.t, err)
	defer log.Close()
	h.keeper = exec.Command(h.program, slices.Concat([]string{"mount", h.base, "--data", h.data}, h.args, args)...)
	h.keeper.Env, h.keeper.Stderr = testenv.Environ(), log
	testkit.Must(h.t, h.keeper.Start())
}

// restart replaces both processes, and returns when the new worker answers.
func (h *hypervisor) restart(args ...string) {
	h.t.Helper()
	h.awaitWorker(0)
	testkit.Must(h.t, h.keeper.Process.Kill())
	_ = h.keeper.Wait()
	h.start(args...)
	h.awaitWorker(0)
}

func (h *hypervisor) log() string {
	text, _ := os.ReadFile(h.program + ".log")
	return string(text)
}

// worker returns the id of the worker, or 0.
func (h *hypervisor) worker() int {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", h.keeper.Process.Pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			return pid
		}
	}
	return 0
}

// awaitWorker returns the id of the worker when another one than old answers.
func (h *hypervisor) awaitWorker(old int) (pid int) {
	h.t.Helper()
	for range 2 { // Go starts a short process of its own before the first real one
		testkit.WaitUntil(h.t, "a worker", func() bool { pid = h.worker(); return pid != old && pid != 0 })
		h.await("the worker", inBackground(func() error { return unix.Statfs(h.base, new(unix.Statfs_t)) }))
	}
	return pid
}

func (h *hypervisor) killWorker() {
	h.t.Helper()
	old := h.awaitWorker(0)
	testkit.Must(h.t, syscall.Kill(old, syscall.SIGKILL))
	h.awaitWorker(old)
}

func inBackground(work func() error) chan error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	return done
}

// await ends the test if one of the results is an error, or does not come.
func (h *hypervisor) await(what string, results ...chan error) {
	h.t.Helper()
	for _, done := range results {
		select {
		case err := <-done:
			if err != nil {
				h.t.Fatalf("%s: %v", what, err)
			}
		case <-time.After(testkit.WaitLimit):
			h.t.Fatalf("%s still waits", what)
		}
	}
}

func (h *hypervisor) file(id string) string {
	return fmt.Sprintf("%s/%x", h.base, sha1.Sum([]byte(id)))
}

// folder returns the place of the data of an image on this host.
func (h *hypervisor) folder(id string) string {
	return filepath.Join(h.data, filepath.Base(h.file(id)))
}

func (h *hypervisor) storedSize(id string) int64 {
	h.t.Helper()
	var st unix.Stat_t
	testkit.Must(h.t, unix.Stat(h.folder(id)+"/data", &st))
	return st.Blocks * 512
}

func (h *hypervisor) awaitOffer(id string) {
	h.t.Helper()
	testkit.WaitUntil(h.t, "the offer of "+id, func() bool { _, err := os.Stat(h.file(id)); return err == nil })
}

// complete touches an image as Nova does, and waits for the end of its transfer.
func (h *hypervisor) complete(id string) {
	h.t.Helper()
	h.awaitOffer(id)
	testkit.Must(h.t, os.Chtimes(h.file(id), time.Now(), time.Now()))
	testkit.WaitUntil(h.t, "the transfer of "+id, func() bool {
		state, _ := os.ReadFile(h.folder(id) + "/completion")
		return bytes.HasPrefix(state, []byte("done"))
	})
}

// openDisk is the backing file of a running qemu with cache=none.
type openDisk struct {
	*os.File
	id      string
	content []byte
}

func (h *hypervisor) open(id string, content []byte) *openDisk {
	h.t.Helper()
	h.awaitOffer(id)
	f, err := os.OpenFile(h.file(id), unix.O_DIRECT, 0)
	testkit.Must(h.t, err)
	h.t.Cleanup(func() { f.Close() })
	return &openDisk{f, id, content}
}

// read reads a range in the background, and compares it with the content. The kernel sends all its requests at once.
func (d *openDisk) read(off, n int) chan error {
	return inBackground(func() error {
		p, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Munmap(p) }()
		if _, err := d.ReadAt(p, int64(off)); err != nil {
			return err
		}
		if !bytes.Equal(p, d.content[off:off+n]) {
			return fmt.Errorf("image %s has wrong bytes after %d", d.id, off)
		}
		return nil
	})
}

// uploadDisk uploads an image with random bytes.
func uploadDisk(a nodetest.API, size int) (id string, content []byte) {
	a.T.Helper()
	content = testkit.DataBytes(a.T, size)
	id = a.Create("disk", "raw")
	a.Upload(id, testkit.TempFile(a.T, content))
	return id, content
}
