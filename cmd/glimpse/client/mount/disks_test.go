package mount

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// scanningDisks searches for files while data is deleted, which can take seconds.
type scanningDisks struct {
	noDisks
	files *fileSystem
}

func (d *scanningDisks) Remove(string) error { return d.files.scan() }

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
