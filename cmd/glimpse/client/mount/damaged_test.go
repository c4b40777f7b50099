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

func (d testDisks) IsDamaged(sha1 string) bool {
	_, err := os.Stat(filepath.Join(d.folder, sha1+".damaged"))
	return err == nil
}

func TestDamagedDiskServesOnlyRunningGuests(t *testing.T) {
	root, err := os.Open(t.TempDir())
	testkit.Must(t, err)
	defer root.Close()
	name, disks := diskName("damaged"), testDisks{t.TempDir()}
	testkit.Must(t, os.WriteFile(filepath.Join(disks.folder, name), nil, 0o600))
	f, err := newFileSystem(int(root.Fd()), disks, []uint32{testUser}, slog.New(slog.DiscardHandler))
	testkit.Must(t, err)
	f.offerDisks()
	var read fuse.ReadIn
	var entry fuse.EntryOut
	read.Uid = testUser
	testkit.Must(t, f.lookupDisk(nil, &read.InHeader, name, &entry))
	testkit.Must(t, os.WriteFile(filepath.Join(disks.folder, name+".damaged"), nil, 0o600))

	for range 2 {
		if err := f.lookupDisk(nil, &read.InHeader, name, new(fuse.EntryOut)); !errors.Is(err, unix.ENOENT) {
			t.Errorf("a new guest: %v", err)
		}
	}
	_, err = os.Stat(filepath.Join(disks.folder, name+".removed"))
	testkit.Must(t, err)
	read.NodeId = entry.NodeId
	if sha1, ok := f.disk(read.NodeId); !ok || sha1 != name {
		t.Fatal("the running guest has lost its file")
	}
	if n, status := f.awaitDisk(t.Context(), &read, name, make([]byte, 512)); n != 512 {
		t.Errorf("the running guest reads %d bytes: %v", n, status)
	}
	f.Forget(entry.NodeId, 1)
	if left, _ := os.ReadDir(root.Name()); len(left) > 0 {
		t.Errorf("files without a guest: %v", left)
	}
}
