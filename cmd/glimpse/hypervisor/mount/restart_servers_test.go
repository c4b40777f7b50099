//go:build servers

package mount

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// killRepeatedly kills workers while use runs in several goroutines, until they return. Each use must end
// soon after done is closed.
func killRepeatedly(t *testing.T, m *testMount, users int, use func(i int, done <-chan struct{}) error) {
	t.Helper()
	random := testkit.Rand(t)
	kills, pause := 5, 200*time.Millisecond
	if os.Getenv("GLIMPSE_LONG") != "" {
		kills, pause = 50, 2400*time.Millisecond
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	for i := range users {
		wg.Go(func() {
			if err := use(i, done); err != nil {
				t.Error(err)
			}
		})
	}
	for range kills {
		time.Sleep(time.Duration(random.Int64N(int64(pause))))
		m.killWorker(t)
	}
	close(done)
	wg.Wait()
}

func isOpen(done <-chan struct{}) bool {
	select {
	case <-done:
		return false
	default:
		return true
	}
}

func TestWorkerSurvivesGarbageCollection(t *testing.T) {
	m := newTestMount(t)
	name, first := diskName("image"), m.worker()
	m.setState(t, name, true)
	m.setState(t, "collect", true)
	_, err := os.Stat(filepath.Join(m.dir, name))
	testkit.Must(t, err)
	if m.has("collect") || m.worker() != first {
		t.Errorf("the collection is missing: %t; worker %d has answered, want %d", m.has("collect"), m.worker(), first)
	}
}

func TestReadersDoNotNoticeThatWorkersAreKilled(t *testing.T) {
	random := testkit.Rand(t)
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	var mu sync.Mutex
	var longest time.Duration
	reads := 0
	killRepeatedly(t, m, 4, func(i int, done <-chan struct{}) error {
		flag := os.O_RDONLY
		if i%2 == 0 {
			flag |= unix.O_DIRECT
		}
		f, err := os.OpenFile(filepath.Join(m.dir, name), flag, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		for isOpen(done) {
			p := alignedMemory(t)[:(1+random.IntN(64))<<12]
			started := time.Now()
			readContent(t, f, p, random.Int64N((testDiskSize-int64(len(p)))>>12)<<12)
			mu.Lock()
			longest, reads = max(longest, time.Since(started)), reads+1
			mu.Unlock()
		}
		return nil
	})
	t.Logf("%d reads, the longest took %v", reads, longest)
	if os.Getenv("GLIMPSE_LONG") != "" && longest > time.Second {
		t.Errorf("a read took %v", longest)
	}
}

// alignedMemory returns memory for direct I/O.
func alignedMemory(t *testing.T) []byte {
	t.Helper()
	p, err := unix.Mmap(-1, 0, 64<<12, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Nova downloads an image to a new file, and then renames it.
func TestDownloadContinuesAfterWorkersAreKilled(t *testing.T) {
	m := newTestMount(t)
	var files int
	killRepeatedly(t, m, 1, func(_ int, done <-chan struct{}) error {
		for ; isOpen(done); files++ {
			if err := downloadFile(filepath.Join(m.dir, fmt.Sprint(files%3))); err != nil {
				return fmt.Errorf("file %d: %w", files, err)
			}
		}
		return nil
	})
	t.Logf("%d files", files)
	if got := m.names(t); files >= 3 && got != "0 1 2" {
		t.Errorf("the folder lists %s", got)
	}
}

func downloadFile(path string) error {
	f, err := os.OpenFile(path+".part", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	written := sha256.New()
	for range 20 {
		data := testkit.Bytes(100_000)
		written.Write(data)
		if _, err := f.Write(data); err != nil {
			return err
		}
	}
	if err := errors.Join(f.Sync(), f.Close(), os.Rename(path+".part", path)); err != nil {
		return err
	}
	f, err = os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	read := sha256.New()
	if _, err := io.Copy(read, f); err != nil {
		return err
	}
	if string(read.Sum(nil)) != string(written.Sum(nil)) {
		return errors.New("wrong content")
	}
	return nil
}

// These operations fail if they are executed twice.
func TestOperationsSucceedOnceWhenWorkersAreKilled(t *testing.T) {
	m := newTestMount(t)
	rounds := make([]int, 3)
	killRepeatedly(t, m, 3, func(i int, done <-chan struct{}) error {
		a, b := filepath.Join(m.dir, fmt.Sprint("a", i)), filepath.Join(m.dir, fmt.Sprint("b", i))
		for ; isOpen(done); rounds[i]++ {
			for name, err := range map[string]func() error{
				"mkdir, rename, rmdir": func() error {
					return errors.Join(os.Mkdir(a+"d", 0o755), os.Rename(a+"d", b+"d"), os.Remove(b+"d"))
				},
				"symlink, unlink": func() error { return errors.Join(os.Symlink("x", a+"s"), os.Remove(a+"s")) },
				"files": func() error {
					f, err := os.OpenFile(a, os.O_CREATE|os.O_EXCL, 0o600)
					if err != nil {
						return err
					}
					return errors.Join(f.Close(), unix.Setxattr(a, "user.x", []byte("1"), unix.XATTR_CREATE), unix.Removexattr(a, "user.x"),
						os.Link(a, b), os.Remove(a), os.Rename(b, a), os.Remove(a))
				},
			} {
				if err := err(); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
		}
		return nil
	})
	t.Log(rounds, "rounds")
	if got := m.names(t); got != "" {
		t.Errorf("the folder lists %s", got)
	}
}

// A worker of another version may use another layout. It must not end the mount.
func TestUnknownFormatKeepsMount(t *testing.T) {
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	f, err := os.Open(filepath.Join(m.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	memory, err := os.OpenFile(m.descriptorOfKeeper(t, requestsLink), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	setFormat := func(format byte) {
		t.Helper()
		if _, err := memory.WriteAt([]byte{format}, 8); err != nil {
			t.Fatal(err)
		}
	}
	setFormat(parkedFormat + 1)
	old := m.worker()
	if err := unix.Kill(old, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { defer close(done); readContent(t, f, make([]byte, 4096), 1<<30) }()
	time.Sleep(300 * time.Millisecond)
	select {
	case <-done:
		t.Error("the read has ended")
	default:
	}
	setFormat(requestFormat)
	<-done
}

// descriptorOfKeeper returns a path to an open file of the parent of the worker, such as the shared memory or the folder
// below the mount.
func (m *testMount) descriptorOfKeeper(t *testing.T, name string) string {
	t.Helper()
	list, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.keeper.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range list {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, name) {
			return path
		}
	}
	t.Fatalf("the parent of the worker has not opened %s", name)
	return ""
}

func TestMountEndsWhenNobodyUsesIt(t *testing.T) {
	m := newTestMount(t)
	f, err := os.Create(filepath.Join(m.dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, s := range []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGTERM} { // impatient operators send several
		if err := m.keeper.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	m.killWorker(t)
	if _, err := f.WriteString("text"); err != nil {
		t.Error(err)
	}
	f.Close()
	if err := <-m.ended; err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(filepath.Join(m.dir, "file")); string(text) != "text" {
		t.Errorf("%q, %v", text, err)
	}
}

// Nova waits for the folder, so a wrong configuration must not leave it without a worker.
func TestInvalidConfigurationDoesNotMount(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), "GLIMPSE_TEST_MOUNT="+dir, "GLIMPSE_TEST_STATE=/none", "NOTIFY_SOCKET=")
	if out, err := cmd.CombinedOutput(); err == nil {
		t.Errorf("the command succeeds: %s", out)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Type == unix.FUSE_SUPER_MAGIC {
		t.Errorf("the folder is mounted (%v)", err)
	}
}

func TestOtherFilesWorkWithoutDisks(t *testing.T) {
	m := newTestMount(t)
	m.setState(t, "broken", true)
	if err := unix.Kill(m.worker(), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(m.dir, "file"), []byte("text"), 0o600); err != nil {
		t.Error(err)
	}
}

// If all processes end, the mount is lost, but the folder can be mounted again.
func TestLostMountIsReplaced(t *testing.T) {
	m := newTestMount(t)
	if err := errors.Join(os.WriteFile(filepath.Join(m.dir, "file"), []byte("text"), 0o600), m.keeper.Process.Kill()); err != nil {
		t.Fatal(err)
	}
	testkit.WaitUntil(t, "the end of the mount", func() bool {
		_, err := os.Stat(m.dir)
		return errors.Is(err, unix.ENOTCONN)
	})
	m.start(t)
	if text, err := os.ReadFile(filepath.Join(m.dir, "file")); string(text) != "text" {
		t.Errorf("%q, %v", text, err)
	}
}

// If only the parent of the worker ends, guests continue. Only the next process can take over the folder.
func TestNextProcessTakesOverFolder(t *testing.T) {
	t.Setenv("GLIMPSE_TEST_ORPHAN", "1")
	m := newTestMount(t)
	f, _ := m.openDisk(t)
	second := exec.CommandContext(t.Context(), os.Args[0])
	second.Env = m.keeper.Env
	if out, err := second.CombinedOutput(); err == nil || !strings.Contains(string(out), "still runs") {
		t.Fatalf("a second process: %v, %s", err, out)
	}
	if err := m.keeper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-m.ended
	old := m.worker()
	readContent(t, f, make([]byte, 4096), 1<<30)
	m.launch(t)
	testkit.WaitUntil(t, "a new worker", func() bool { return m.worker() != old && m.worker() != 0 })
	readContent(t, f, make([]byte, 4096), 2<<30)
	m.killWorker(t)
	readContent(t, f, make([]byte, 4096), 3<<30)
}

func TestSignalBeforeMountEndsProcess(t *testing.T) {
	m := newUnmountedFolder(t)
	m.setState(t, "slow", true)
	m.launch(t)
	testkit.WaitUntil(t, "the first worker", func() bool { return m.has("opening") })
	if err := m.keeper.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	m.setState(t, "slow", false)
	if err := <-m.ended; err != nil {
		t.Error(err)
	}
}
