package mount

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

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

// The data of a guest is lost with its backing file, if nobody can repair the image.
func TestDamagedDiskStaysForStoppedGuests(t *testing.T) {
	instances, name, disks := t.TempDir(), diskName("damaged"), testDisks{t.TempDir()}
	stopped := filepath.Join(instances, "11111111-1111-1111-1111-111111111111")
	another := filepath.Join(instances, "22222222-2222-2222-2222-222222222222")
	for _, folder := range []string{stopped, filepath.Join(instances, "_base")} {
		testkit.Must(t, os.Mkdir(folder, 0o700))
	}
	overlay := binary.BigEndian.AppendUint64([]byte("QFI\xfb\x00\x00\x00\x03"), 20)
	overlay = append(binary.BigEndian.AppendUint32(overlay, uint32(len(name))), name...)
	testkit.Must(t, os.WriteFile(filepath.Join(stopped, "disk"), overlay, 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(disks.folder, name), nil, 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(disks.folder, name+".damaged"), nil, 0o600))
	root, err := os.Open(filepath.Join(instances, "_base"))
	testkit.Must(t, err)
	defer root.Close()
	f, err := newFileSystem(int(root.Fd()), disks, []uint32{testUser}, slog.New(slog.DiscardHandler))
	testkit.Must(t, err)
	f.offerDisks()
	check := func(when string, wantFile, wantData bool) {
		t.Helper()
		err := f.lookupDisk(nil, &fuse.InHeader{Uid: testUser}, name, new(fuse.EntryOut))
		_, removal := os.Stat(filepath.Join(disks.folder, name+".removed"))
		if (err == nil) != wantFile || (removal != nil) != wantData {
			t.Errorf("%s: the lookup returns %v; the host keeps the data: %t", when, err, removal != nil)
		}
	}
	check("the guest starts again", true, true)
	testkit.Must(t, os.Mkdir(another, 0o700))
	check("Nova creates another guest", false, true)
	testkit.Must(t, os.Chtimes(another, time.Time{}, time.Now().Add(-time.Hour)))
	check("the other guest runs from a volume", true, true)
	testkit.Must(t, os.RemoveAll(stopped))
	check("the guest is deleted", false, false)
}
