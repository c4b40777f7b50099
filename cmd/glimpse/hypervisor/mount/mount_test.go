package mount

import (
	"context"
	"crypto/sha1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
)

// The tests start this program again, as the process that mounts the folder.
func TestMain(m *testing.M) {
	if dir := os.Getenv("GLIMPSE_TEST_MOUNT"); dir != "" {
		serveTestMount(dir)
	}
	os.Exit(m.Run())
}

func serveTestMount(dir string) {
	if os.Getenv("GLIMPSE_TEST_ORPHAN") == "" { // no process may stay behind, also if the test is killed
		_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
	}
	state := os.Getenv("GLIMPSE_TEST_STATE")
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(1) // shows descriptors that nothing keeps open
	}
	err := Run(context.Background(), Config{Dir: dir, Users: []uint32{testUser}, Log: slog.New(slog.NewTextHandler(os.Stderr, nil)), OpenDisks: func() (Disks, error) {
		if _, err := os.Stat(filepath.Join(state, "broken")); err == nil {
			return nil, errors.New("no disks")
		}
		for _, err := os.Stat(filepath.Join(state, "slow")); err == nil; _, err = os.Stat(filepath.Join(state, "slow")) {
			_ = os.WriteFile(filepath.Join(state, "opening"), nil, 0o600)
			time.Sleep(time.Millisecond)
		}
		return testDisks{state}, os.WriteFile(filepath.Join(state, "worker"), []byte(strconv.Itoa(os.Getpid())), 0o600)
	}})
	if err != nil {
		slog.Error("the mount has failed", "error", err)
		os.Exit(1)
	}
	os.Exit(0)
}

const (
	testDiskSize = 4<<30 + 512
	testUser     = 1233 // may read disks
)

// diskName returns the name of the disk of a test image.
func diskName(image string) string {
	sum := sha1.Sum([]byte(image))
	return hex.EncodeToString(sum[:])
}

// testDisks has the disk of each image for which a file exists in the folder.
type testDisks struct{ folder string }

func (d testDisks) Find(_ context.Context, sha1 string) (Disk, error) {
	if os.Remove(filepath.Join(d.folder, "collect")) == nil {
		closeUnusedFiles()
		if _, err := unix.FcntlInt(firstDescriptor, unix.F_GETFD, 0); err != nil {
			os.Exit(1) // the next worker answers, so the test does not hang
		}
	}
	if _, err := os.Stat(filepath.Join(d.folder, sha1)); err != nil {
		return nil, hostdisk.ErrNoDisk
	}
	d.countUser(sha1, 1)
	return &testDisk{d.folder, sha1}, nil
}

var testUsers = struct {
	sync.Mutex
	of map[string]int
}{of: map[string]int{}}

// countUser writes the number of users of a disk to the file <sha1>.users.
func (d testDisks) countUser(sha1 string, n int) {
	testUsers.Lock()
	defer testUsers.Unlock()
	testUsers.of[sha1] += n
	_ = os.WriteFile(filepath.Join(d.folder, sha1+".users"), []byte(strconv.Itoa(testUsers.of[sha1])), 0o600)
}

// closeUnusedFiles runs the garbage collector, and waits for its finalizers. The second round begins after those of the first.
func closeUnusedFiles() {
	for range 2 {
		done := make(chan struct{})
		runtime.SetFinalizer(new(*byte), func(**byte) { close(done) })
		runtime.GC()
		<-done
	}
}

func (d testDisks) Names() (names []string) {
	files, _ := os.ReadDir(d.folder)
	for _, f := range files {
		if hostdisk.IsName(f.Name()) {
			names = append(names, f.Name())
		}
	}
	return names
}

func (d testDisks) Remove(sha1 string) error {
	if os.Remove(filepath.Join(d.folder, "dies")) == nil {
		os.Exit(1)
	}
	return os.WriteFile(filepath.Join(d.folder, sha1+".removed"), nil, 0o600)
}

func (d testDisks) StopCompletion(string) bool { return true }

func (d testDisks) StoredSize(string) int64 { return 1 << 20 }

// testDisk has a content that each process can compute.
type testDisk struct{ folder, sha1 string }

func (*testDisk) Size() int64 { return testDiskSize }

func (d *testDisk) Close() error {
	testDisks{d.folder}.countUser(d.sha1, -1)
	return nil
}

func (d *testDisk) Complete() {
	_ = os.WriteFile(filepath.Join(d.folder, d.sha1+".complete"), nil, 0o600)
}

// FindExtent reports a hole in the third GiB if the file thin exists.
func (d *testDisk) FindExtent(_ context.Context, off int64) (end int64, isHole bool) {
	if _, err := os.Stat(filepath.Join(d.folder, "thin")); err != nil || off >= 3<<30 {
		return testDiskSize, false
	}
	return min(off>>30+1, 3) << 30, off>>30 == 2 // the data before the hole has two extents
}

// testOutages lets thousands of waiting reads share one poll, which would otherwise occupy all processors.
var testOutages singleflight.Group

func (d *testDisk) hasOutage() bool {
	_, ofAll := os.Stat(filepath.Join(d.folder, "outage"))
	_, own := os.Stat(filepath.Join(d.folder, d.sha1+".outage"))
	return ofAll == nil || own == nil
}

func (d *testDisk) awaitEndOfOutage() (any, error) {
	for d.hasOutage() {
		time.Sleep(200 * time.Millisecond)
	}
	return nil, nil
}

func (d *testDisk) ReadAt(ctx context.Context, p []byte, off int64) (int, error) {
	for d.hasOutage() {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-testOutages.DoChan(d.sha1, d.awaitEndOfOutage):
		}
	}
	if _, err := os.Stat(filepath.Join(d.folder, "damaged")); err == nil {
		return 0, hostdisk.ErrDamaged
	}
	if off >= testDiskSize {
		return 0, io.EOF
	}
	if off == 0 && len(p) >= 256<<10 {
		_ = os.WriteFile(filepath.Join(d.folder, d.sha1+".begun"), nil, 0o600)
	}
	p = p[:min(int64(len(p)), testDiskSize-off)]
	fillContent(p, off)
	return len(p), nil
}

// fillContent writes the content of a disk at an offset, which is a multiple of 8.
func fillContent(p []byte, off int64) {
	var word [8]byte
	for i := 0; i < len(p); i += 8 {
		binary.LittleEndian.PutUint64(word[:], uint64(off+int64(i)))
		binary.LittleEndian.PutUint64(word[:], xxh3.Hash(word[:]))
		copy(p[i:], word[:])
	}
}

// testMount is a mounted folder.
type testMount struct {
	dir, state string
	keeper     *exec.Cmd
	ended      chan error
}

func (m *testMount) start(t *testing.T, changes ...func(*exec.Cmd)) {
	t.Helper()
	m.launch(t, changes...)
	testkit.WaitUntil(t, "the mount", func() bool {
		var fs unix.Statfs_t
		return unix.Statfs(m.dir, &fs) == nil && fs.Type == unix.FUSE_SUPER_MAGIC
	})
}

// launch starts the processes, and does not wait for the mount.
func (m *testMount) launch(t *testing.T, changes ...func(*exec.Cmd)) {
	t.Helper()
	m.keeper = exec.Command(os.Args[0])
	m.keeper.Env = append(os.Environ(), "GLIMPSE_TEST_MOUNT="+m.dir, "GLIMPSE_TEST_STATE="+m.state, "NOTIFY_SOCKET=")
	m.keeper.Stderr = os.Stderr
	for _, change := range changes {
		change(m.keeper)
	}
	if err := m.keeper.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	keeper, ended := m.keeper, make(chan error, 1)
	m.ended = ended
	go func() { ended <- keeper.Wait(); close(exited) }()
	// When both processes have ended, no access to the folder waits any longer. A test that hangs ends too.
	end := func() {
		_ = keeper.Process.Kill()
		<-exited
		if pid := m.worker(); pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = unix.Unmount(m.dir, unix.MNT_DETACH)
	}
	limit := time.AfterFunc(testkit.WaitLimit, end)
	t.Cleanup(func() { limit.Stop(); end() })
}

func (m *testMount) worker() int {
	pid, _ := os.ReadFile(filepath.Join(m.state, "worker"))
	n, _ := strconv.Atoi(string(pid))
	return n
}

// killWorker returns when another worker has taken over.
func (m *testMount) killWorker(t *testing.T) {
	t.Helper()
	old := m.worker()
	if err := syscall.Kill(old, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	testkit.WaitUntil(t, "a new worker", func() bool { return m.worker() != old && m.worker() != 0 })
}

// setState creates or removes a file that the worker sees.
func (m *testMount) setState(t *testing.T, name string, exists bool) {
	t.Helper()
	path := filepath.Join(m.state, name)
	err := os.Remove(path)
	if exists {
		err = os.WriteFile(path, nil, 0o600)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}

func (m *testMount) has(name string) bool {
	_, err := os.Stat(filepath.Join(m.state, name))
	return err == nil
}

// names returns the files in the mounted folder.
func (m *testMount) names(t *testing.T) string {
	t.Helper()
	list, err := os.ReadDir(m.dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range list {
		names = append(names, e.Name())
	}
	return strings.Join(names, " ")
}
