package mount

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The error of the scan would become the result of an operation on another file.
func TestScanSkipsFolderThatIsDeletedAfterItsOpening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "deleted")
	testkit.Must(t, os.Mkdir(path, 0o700))
	folder, err := os.Open(path)
	testkit.Must(t, err)
	defer folder.Close()
	testkit.Must(t, os.Remove(path))
	f := &fileSystem{root: int(folder.Fd())}
	_, err = f.scan()
	testkit.Must(t, err)
}

// A search can list a deleted disk just before a new file gets the disk's inode number. The new file must not count
// as deleted, and must not get the content of the disk.
func TestSearchForOneFileChangesNoOtherFile(t *testing.T) {
	dir := t.TempDir()
	folder, err := os.Open(dir)
	testkit.Must(t, err)
	defer folder.Close()
	f, err := newFileSystem(int(folder.Fd()), testDisks{t.TempDir()}, nil, slog.New(slog.DiscardHandler))
	testkit.Must(t, err)
	path := filepath.Join(dir, "new")
	testkit.Must(t, os.WriteFile(path, nil, 0o600))
	var file fuse.EntryOut
	if code := f.Lookup(nil, &fuse.InHeader{NodeId: rootNode}, "new", &file); !code.Ok() {
		t.Fatal(code)
	}

	// For the time of the search, the inode has the name of a deleted disk.
	former := filepath.Join(dir, removedName(file.NodeId, dirEntry{rootNode, diskPrefix + diskName("image")}))
	testkit.Must(t, os.Rename(path, former))
	if _, err := f.openNode(file.NodeId + 1); !errors.Is(err, unix.ESTALE) {
		t.Fatalf("the search for a missing file ends with %v", err)
	}
	testkit.Must(t, os.Rename(former, path))

	if _, isDisk := f.disk(file.NodeId); isDisk {
		t.Error("the new file counts as a disk")
	}
	var attr fuse.AttrOut
	code := f.GetAttr(nil, &fuse.GetAttrIn{NodeId: file.NodeId}, &attr)
	if !code.Ok() || attr.Nlink != 1 {
		t.Errorf("the new file has %d links: %v", attr.Nlink, code)
	}
}

func TestSearchFindsFileInMovedFolder(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.MkdirAll(filepath.Join(dir, "old/inner"), 0o700))
	folder, err := os.Open(dir)
	testkit.Must(t, err)
	defer folder.Close()
	f, err := newFileSystem(int(folder.Fd()), noDisks{}, nil, slog.New(slog.DiscardHandler))
	testkit.Must(t, err)
	testkit.Must(t, os.Rename(filepath.Join(dir, "old"), filepath.Join(dir, "new")))
	st, err := stat(f.root, "new/inner")
	testkit.Must(t, err)
	testkit.Must(t, f.at(st.Ino, func(int) error { return nil }))
}
