//go:build servers

package mount

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

// A folder must behave in the same way with and without the mount, and also if a new worker executes each
// operation.
func TestOtherFilesBehaveAsWithoutMount(t *testing.T) {
	real := t.TempDir()
	want := useFolder(t, real, func() {})
	for _, kill := range []bool{false, true} {
		m := newTestMount(t)
		operations := 0
		got := useFolder(t, m.dir, func() {
			if operations++; kill && (operations%7 == 0 || os.Getenv("GLIMPSE_LONG") != "") {
				m.killWorker(t)
			}
		})
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("killed: %v\n%s", kill, diff)
		}
	}
}

// useFolder executes operations in a folder, and returns their results.
func useFolder(t *testing.T, dir string, between func()) (results []string) {
	t.Helper()
	note := func(what string, values ...any) {
		for i, v := range values {
			var number syscall.Errno
			if err, ok := v.(error); ok && errors.As(err, &number) {
				values[i] = number.Error()
			}
		}
		results = append(results, what+": "+fmt.Sprint(values...))
		between()
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.Chmod(dir, 0o775|os.ModeSetgid), os.Chown(dir, 0, 77)); err != nil {
		t.Fatal(err)
	}

	f, err := os.OpenFile(at("swap_1"), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o640)
	note("create", err)
	_, err = f.WriteString("some text")
	note("write", err)
	_, err = os.OpenFile(at("swap_1"), os.O_CREATE|os.O_EXCL, 0o600)
	note("create again", err)
	appended, err := os.OpenFile(at("swap_1"), os.O_WRONLY|os.O_APPEND, 0)
	note("open", err)
	_, err = appended.WriteString(", more")
	note("append", err, appended.Close())
	data, err := os.ReadFile(at("swap_1"))
	note("read", string(data), err)
	note("truncate", f.Truncate(1<<20), os.Truncate(at("missing"), 1))
	note("allocate", unix.Fallocate(int(f.Fd()), 0, 1<<20, 1<<20), unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096))
	_, err = f.WriteAt([]byte("end"), 8<<20)
	note("write at", err, f.Sync(), unix.Fdatasync(int(f.Fd())))
	for _, whence := range []int{unix.SEEK_DATA, unix.SEEK_HOLE} {
		n, err := f.Seek(2<<20, whence)
		note("seek", n, err)
	}
	other, err := os.Open(at("swap_1"))
	note("lock", err, unix.Flock(int(f.Fd()), unix.LOCK_EX), unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	other.Close()

	note("rename", os.Rename(at("swap_1"), at("swap_2")), os.Rename(at("swap_1"), at("swap_2")))
	_, err = f.WriteAt([]byte("renamed"), 0)
	note("write", err)
	note("link", os.Link(at("swap_2"), at("link")), os.Link(at("swap_2"), at("link")))
	note("symlink", os.Symlink("swap_2", at("symlink")), os.Symlink("x", at("symlink")))
	target, err := os.Readlink(at("symlink"))
	note("readlink", target, err)
	note("mkdir", os.Mkdir(at("folder"), 0o750), os.Mkdir(at("folder"), 0o750), os.Mkdir(at("folder/inner"), 0o755))
	note("file in folder", os.WriteFile(at("folder/inner/file"), []byte("inner"), 0o600), os.Remove(at("folder")))
	note("rename folder", os.Rename(at("folder/inner"), at("inner")), os.Rename(at("inner"), at("swap_2")))
	data, err = os.ReadFile(at("inner/file"))
	note("read", string(data), err)
	note("fifo", unix.Mkfifo(at("fifo"), 0o622))
	note("modes", os.Chmod(at("link"), 0o4711), os.Chown(at("link"), 5, 6), os.Chmod(at("swap_2"), 0o604), os.Lchown(at("symlink"), 7, 8))
	note("times", os.Chtimes(at("swap_2"), time.Unix(1, 2), time.Unix(3, 4)))
	note("attributes", unix.Setxattr(at("swap_2"), "user.a", []byte("1"), 0), unix.Setxattr(at("swap_2"), "user.a", nil, unix.XATTR_CREATE), unix.Removexattr(at("swap_2"), "user.b"))
	value := make([]byte, 10)
	n, err := unix.Getxattr(at("swap_2"), "user.a", value)
	note("attribute", n, err, string(value[:max(n, 0)]))
	n, err = unix.Listxattr(at("swap_2"), value)
	note("attributes", n, err)
	results = append(results, describeFolder(t, dir)...)

	note("delete", os.Remove(at("swap_2")), os.Remove(at("swap_2")))
	info, err := f.Stat()
	note("links", info.Sys().(*syscall.Stat_t).Nlink, err)
	note("delete link", os.Remove(at("link")))
	text := make([]byte, 7)
	_, err = f.ReadAt(text, 0)
	note("read deleted file", string(text), err)
	_, err = f.WriteAt(text, 100)
	info, _ = f.Stat()
	note("write deleted file", err, info.Sys().(*syscall.Stat_t).Nlink, f.Truncate(5))
	note("close", f.Close())

	f, err = os.Create(at("inner/old"))
	note("create", err, os.WriteFile(at("new"), []byte("new"), 0o600))
	note("no replacement", unix.Renameat2(unix.AT_FDCWD, at("new"), unix.AT_FDCWD, at("inner/old"), unix.RENAME_NOREPLACE))
	note("replace open file", os.Rename(at("new"), at("inner/old")))
	_, err = f.WriteString("old")
	note("write replaced file", err, f.Close())
	data, err = os.ReadFile(at("inner/old"))
	note("read", string(data), err)
	results = append(results, describeFolder(t, dir)...)
	note("delete all", os.RemoveAll(at("inner")), os.RemoveAll(at("folder")))
	return append(results, describeFolder(t, dir)...)
}

// describeFolder returns the attributes of all files.
func describeFolder(t *testing.T, dir string) (list []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		st, mtime := info.Sys().(*syscall.Stat_t), ""
		if info.ModTime().Year() < 2000 {
			mtime = info.ModTime().String()
		}
		size := info.Size()
		if info.IsDir() {
			size = 0
		}
		list = append(list, fmt.Sprintf("%s %v %d:%d size %d blocks %d links %d %s", strings.TrimPrefix(path, dir), info.Mode(), st.Uid, st.Gid, size, st.Blocks, st.Nlink, mtime))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}
