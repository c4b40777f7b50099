//go:build servers

package file

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func TestFileSystemMountedAfterStartIsUsed(t *testing.T) {
	disk := mounted(t, 0)
	r := &records{}
	s, _ := guarded(t, r, nil, disk)
	at := backendtest.PutObject(t, s, "image", []byte("data"), 4)
	testkit.Must(t, s.Close())
	folder := t.TempDir()
	below := &records{markers: map[string]string{folder: r.markers[disk]}}
	s, _ = guarded(t, below, nil, folder)
	if isUsed(s) {
		t.Fatal("the empty folder is used")
	}
	testkit.Must(t, unix.Mount(disk, folder, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(folder, unix.MNT_DETACH) })
	testkit.WaitUntil(t, "the mounted folder is used", func() bool { return isUsed(s) })
	if _, err := s.Stat(t.Context(), s.dirs[0].locatorFor(filepath.Base(path(t, at)))); err != nil {
		t.Error(err)
	}
	// The file system is unmounted while the node runs.
	testkit.Must(t, unix.Unmount(folder, unix.MNT_DETACH))
	testkit.WaitUntil(t, "the missing file system is noticed", func() bool { return !isUsed(s) })
	if left := names(t, folder); len(left) > 0 {
		t.Errorf("%q below the file system", left)
	}
}

func TestReadOnlyFolderNeedsNoMarker(t *testing.T) {
	folder := mounted(t, 0)
	testkit.Must(t, os.WriteFile(filepath.Join(folder, "a"), []byte("x"), 0o600))
	testkit.Must(t, unix.Mount("", folder, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	s, log := guarded(t, &records{files: []string{"a"}}, nil, folder)
	if _, err := s.Stat(t.Context(), s.dirs[0].locatorFor("a")); err != nil || log.Count("level=WARN") != 1 {
		t.Errorf("%v, log: %s", err, log.String())
	}
}
