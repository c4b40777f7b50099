//go:build servers

package mount

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func TestDiskOfImageAppearsAsFile(t *testing.T) {
	m := newTestMount(t)
	name, other := diskName("image"), diskName("other")
	m.setState(t, name, true)
	if _, err := os.Stat(filepath.Join(m.dir, other)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("unknown image: %v", err)
	}
	if got := m.names(t); got != "" {
		t.Errorf("the folder lists %s before it is used", got)
	}
	path := filepath.Join(m.dir, name)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if !m.has(name + ".begun") {
		t.Error("Nova sees the disk before its beginning has arrived, and stops if the network fails")
	}
	if info.Size() != testDiskSize || info.Mode() != 0o444 || info.Sys().(*syscall.Stat_t).Nlink != 1 {
		t.Errorf("size %d, mode %v", info.Size(), info.Mode())
	}
	checkContent(t, path, 0, 1<<20)
	checkContent(t, path, testDiskSize-1024, 1024)
	if got := m.names(t); got != name {
		t.Errorf("the folder lists %q", got)
	}
	for _, flag := range []int{os.O_RDWR, os.O_WRONLY | os.O_TRUNC} {
		if f, err := os.OpenFile(path, flag, 0); !errors.Is(err, unix.EROFS) {
			t.Errorf("the disk can be written: %v", err)
			f.Close()
		}
	}
	if err := os.Truncate(path, 0); !errors.Is(err, unix.EROFS) {
		t.Errorf("the disk can be truncated: %v", err)
	}
	if err := os.Rename(path, path+".old"); !errors.Is(err, unix.EXDEV) {
		t.Errorf("the disk can be renamed: %v", err)
	}
}

// openDisk opens the disk of an image until the test ends.
func (m *testMount) openDisk(t *testing.T) (f *os.File, name string) {
	t.Helper()
	name = diskName("image")
	m.setState(t, name, true)
	f, err := os.Open(filepath.Join(m.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f, name
}

func checkContent(t *testing.T, path string, off int64, size int) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Error(err)
		return
	}
	defer f.Close()
	readContent(t, f, make([]byte, size), off)
}

func readContent(t *testing.T, f *os.File, p []byte, off int64) {
	t.Helper()
	if n, err := f.ReadAt(p, off); n < len(p) {
		t.Errorf("read %d bytes at %d: %v", n, off, err)
		return
	}
	want := make([]byte, len(p))
	fillContent(want, off)
	if !bytes.Equal(p, want) {
		t.Errorf("wrong data at %d", off)
	}
}

func TestNovaCanSetAttributesOfDisk(t *testing.T) {
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	path, when := filepath.Join(m.dir, name), time.Unix(1_600_000_000, 0)
	if _, err := os.Stat(path); err != nil || m.has(name+".complete") {
		t.Fatal(err, "a lookup fetches the whole disk")
	}
	for _, err := range []error{os.Chown(path, 5, 6), os.Chmod(path, 0o640), os.Chtimes(path, when, when)} {
		if err != nil {
			t.Error(err)
		}
	}
	if !m.has(name + ".complete") {
		t.Error("the change of the times does not start to fetch the disk")
	}
	m.killWorker(t)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	st := info.Sys().(*syscall.Stat_t)
	if !info.ModTime().Equal(when) || info.Mode() != 0o640 || st.Uid != 5 || st.Gid != 6 {
		t.Errorf("time %v, mode %v, owner %d:%d", info.ModTime(), info.Mode(), st.Uid, st.Gid)
	}
}

func TestDeletedDiskStaysReadableUntilItIsClosed(t *testing.T) {
	m := newTestMount(t)
	f, name := m.openDisk(t)
	path := f.Name()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if got := m.names(t); got != "" {
		t.Errorf("the folder still lists %s", got)
	}
	m.killWorker(t)
	readContent(t, f, make([]byte, 4096), 1<<30)
	if m.has(name + ".removed") {
		t.Fatal("the data was removed while the disk was open")
	}
	f.Close()
	testkit.WaitUntil(t, "the removal of the data", func() bool { return m.has(name + ".removed") })
	checkContent(t, path, 0, 4096) // Nova starts another guest
}

// A host loses power during the first lookup of a disk. Nova deletes only disks that it sees.
func TestDiskOfInterruptedLookupIsOffered(t *testing.T) {
	m := newUnmountedFolder(t)
	name := diskName("image")
	m.setState(t, name, true)
	m.start(t)
	if got := m.names(t); got != name {
		t.Errorf("the folder lists %q", got)
	}
	checkContent(t, filepath.Join(m.dir, name), 0, 4096)
}

// The data would stay for ever, and the nodes would keep the image.
func TestNextWorkerDeletesDataOfDisk(t *testing.T) {
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	path := filepath.Join(m.dir, name)
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	m.setState(t, "dies", true)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	testkit.WaitUntil(t, "the removal of the data", func() bool { return m.has(name + ".removed") })
}

// A guest can use a disk that Nova has deleted, while Nova offers the image to other guests and deletes it again.
func TestDataStaysForGuestsOfDeletedDisk(t *testing.T) {
	m := newTestMount(t)
	f, name := m.openDisk(t)
	path := f.Name()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	m.killWorker(t) // the next one doesn't know the guest before it reads
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	folder := m.descriptorOfKeeper(t, m.dir)
	countDeleted := func() int {
		list, err := filepath.Glob(folder + "/" + removedPrefix + "*")
		if err != nil {
			t.Fatal(err)
		}
		return len(list)
	}
	testkit.WaitUntil(t, "the end of the second file", func() bool { return countDeleted() == 1 })
	if m.has(name + ".removed") {
		t.Error("the data was removed while the disk was open")
	}
	f.Close()
	testkit.WaitUntil(t, "the removal of the data", func() bool { return m.has(name + ".removed") })
}

// Nova puts its own copy in the place of a disk, for example after the mount was not available.
func TestFileReplacesDisk(t *testing.T) {
	m := newTestMount(t)
	f, name := m.openDisk(t)
	path := f.Name()
	if err := errors.Join(os.WriteFile(path+".part", []byte("copy"), 0o644), os.Rename(path+".part", path)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); string(got) != "copy" {
		t.Errorf("%q, %v", got, err)
	}
	readContent(t, f, make([]byte, 4096), 1<<30)
	if got := m.names(t); got != name {
		t.Errorf("the folder lists %q", got)
	}
	m.setState(t, name, false)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if got := m.names(t); got != "" {
		t.Errorf("the folder lists %q", got)
	}
}

func TestOnlySomeUsersCanReadDisk(t *testing.T) {
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	if err := errors.Join(os.Chmod(filepath.Dir(m.dir), 0o755), os.Chmod(m.dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	read := func(uid uint32) error {
		cmd := exec.Command("head", "-c1", filepath.Join(m.dir, name))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		return cmd.Run()
	}
	if read(1234) == nil || m.names(t) != "" {
		t.Error("another user finds an image")
	}
	if err := read(testUser); err != nil {
		t.Error(err)
	}
	if read(1234) == nil {
		t.Error("another user reads an image")
	}
}

func TestReadOfDamagedImageFails(t *testing.T) {
	m := newTestMount(t)
	name := diskName("image")
	m.setState(t, name, true)
	f, err := os.Open(filepath.Join(m.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m.setState(t, "damaged", true)
	if _, err := f.ReadAt(make([]byte, 4096), 1<<30); !errors.Is(err, unix.EIO) {
		t.Error(err)
	}
}

func startRead(t *testing.T, path string, options ...string) *exec.Cmd {
	t.Helper()
	c := exec.Command("dd", append([]string{"if=" + path, "of=/dev/null", "bs=64k", "count=1", "skip=100"}, options...)...)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestReadWaitsDuringOutage(t *testing.T) {
	m := newTestMount(t)
	f, _ := m.openDisk(t)
	path := f.Name()
	m.setState(t, "outage", true)
	other := diskName("other")
	m.setState(t, other, true)
	if _, err := os.Stat(filepath.Join(m.dir, other)); !errors.Is(err, os.ErrNotExist) || !m.has(other+".removed") {
		t.Errorf("Nova can't download an image, or the data of its disk stays for ever: %v", err)
	}
	done := make(chan struct{})
	go func() { defer close(done); readContent(t, f, make([]byte, 1<<20), 1<<30) }()

	// A killed process does not wait. The kernel does not report that it has killed the first one.
	direct, killed := startRead(t, path, "iflag=direct"), startRead(t, path)
	testkit.WaitUntil(t, "the read", func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", direct.Process.Pid))
		return bytes.Contains(stat, []byte("(dd) D "))
	})
	_ = direct.Process.Kill()
	_ = direct.Wait()
	m.killWorker(t)
	if err := os.WriteFile(filepath.Join(m.dir, "other"), []byte("data"), 0o600); err != nil {
		t.Errorf("other files wait too: %v", err)
	}
	_ = killed.Process.Kill()
	_ = killed.Wait()
	select {
	case <-done:
		t.Error("the read has ended")
	default:
	}
	m.setState(t, "outage", false)
	<-done
}

func TestDiskShowsHolesAndStoredSize(t *testing.T) {
	m := newTestMount(t)
	name := diskName("thin")
	m.setState(t, name, true)
	m.setState(t, "thin", true)
	f, err := os.Open(filepath.Join(m.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, c := range []struct {
		off    int64
		whence int
		want   int64
		err    error
	}{
		{5, unix.SEEK_DATA, 5, nil},
		{5, unix.SEEK_HOLE, 2 << 30, nil},
		{2<<30 + 5, unix.SEEK_HOLE, 2<<30 + 5, nil},
		{2<<30 + 5, unix.SEEK_DATA, 3 << 30, nil},
		{3 << 30, unix.SEEK_HOLE, testDiskSize, nil},
		{testDiskSize, unix.SEEK_DATA, 0, unix.ENXIO},
	} {
		if got, err := unix.Seek(int(f.Fd()), c.off, c.whence); !errors.Is(err, c.err) || err == nil && got != c.want {
			t.Errorf("seek %d from %d: %d, %v; want %d, %v", c.whence, c.off, got, err, c.want, c.err)
		}
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks != 1<<20/512 {
		t.Errorf("%d blocks, %v", st.Blocks, err)
	}
}
