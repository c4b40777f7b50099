package mount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// scanningDisks searches for files while data is deleted, which can take seconds.
type scanningDisks struct {
	noDisks
	files *fileSystem
}

func (d *scanningDisks) Remove(string) error { return d.files.search(rootNode) }

// The next file with the same inode number would count as deleted, and the data of the image would stay for ever.
func TestDeletedDiskIsForgotten(t *testing.T) {
	dir := t.TempDir()
	root, err := unix.Open(dir, unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	p := dirEntry{rootNode, diskPrefix + diskName("image")}
	if err := os.WriteFile(filepath.Join(dir, p.name), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	st, err := stat(root, p.name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, p.name), filepath.Join(dir, removedName(st.Ino, p))); err != nil {
		t.Fatal(err)
	}
	disks := &scanningDisks{}
	disks.files, err = newFileSystem(root, disks, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	disks.files.Forget(st.Ino, 1)
	if len(disks.files.removed)+len(disks.files.dirEntries) > 0 {
		t.Errorf("the deleted file is still known: %v", disks.files.dirEntries)
	}
}

// The attempt that all reads of a lost disk share can end after the last read, and after the deletion of the file.
func TestLateAttemptKeepsNoDisk(t *testing.T) {
	for _, isOffered := range []bool{true, false} {
		root, err := os.Open(t.TempDir())
		testkit.Must(t, err)
		defer root.Close()
		name, disks := diskName("late"), testDisks{t.TempDir()}
		testkit.Must(t, os.WriteFile(filepath.Join(disks.folder, name), nil, 0o600))
		f, err := newFileSystem(int(root.Fd()), disks, nil, slog.New(slog.DiscardHandler))
		testkit.Must(t, err)
		st, err := f.createDisk(diskPrefix+name, testDiskSize)
		testkit.Must(t, err)
		if !isOffered {
			testkit.Must(t, os.Remove(filepath.Join(root.Name(), diskPrefix+name)))
		}

		f.reopenDisk(st.Ino, name, true)

		if users, _ := os.ReadFile(filepath.Join(disks.folder, name+".users")); string(users) != "0" {
			t.Errorf("offered: %v; the disk has %q users", isOffered, users)
		}
		if _, err := os.Stat(filepath.Join(disks.folder, name+".removed")); (err == nil) == isOffered {
			t.Errorf("offered: %v; the data is deleted: %v", isOffered, err == nil)
		}
	}
}

// refusingDisks answers each search with an error.
type refusingDisks struct {
	noDisks
	err error
}

func (d refusingDisks) Find(context.Context, string) (Disk, error) { return nil, d.err }

func TestLogNamesRefusalOfNode(t *testing.T) {
	root, err := unix.Open(t.TempDir(), unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	lookUp := func(refusal error) string {
		var log strings.Builder
		files, err := newFileSystem(root, refusingDisks{err: refusal}, []uint32{testUser}, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		var h fuse.InHeader
		h.Uid = testUser
		if err := files.lookupDisk(nil, &h, diskName("image"), new(fuse.EntryOut)); !errors.Is(err, unix.ENOENT) {
			t.Errorf("the lookup ends with %v", err)
		}
		return log.String()
	}
	if log := lookUp(fmt.Errorf("%w: the role is missing", hostdisk.ErrNoDisk)); !strings.Contains(log, "the role is missing") {
		t.Errorf("the log lacks the answer of the node: %q", log)
	}
	if log := lookUp(hostdisk.ErrNoDisk); log != "" {
		t.Errorf("a name that is no image is logged: %s", log)
	}
}
