//go:build servers

package mount

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// stoppingDisks notes the disks whose transfer ends.
type stoppingDisks struct {
	noDisks
	isOpen  bool
	stopped []string
}

func (d *stoppingDisks) StopCompletion(sha1 string) bool {
	if !d.isOpen {
		d.stopped = append(d.stopped, sha1)
	}
	return !d.isOpen
}

// A guest counts as long as its folder exists, also while it is off or is moved to another host.
func TestTransferEndsWithLastGuest(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip(err)
	}
	instances, used := t.TempDir(), diskName("used")
	base := filepath.Join(instances, "_base")
	guests := []string{
		filepath.Join(instances, "11111111-2222-3333-4444-555555555555"),
		filepath.Join(instances, "99999999-2222-3333-4444-555555555555"),
	}
	for _, dir := range append(guests, base) {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range guests {
		out, err := exec.Command("qemu-img", "create", "-u", "-f", "qcow2", "-F", "raw", "-b", filepath.Join(base, used), filepath.Join(dir, "disk"), "1G").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	root, err := unix.Open(base, unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	disks := &stoppingDisks{isOpen: true}
	files, err := newFileSystem(root, disks, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	a := absences{}
	for i, step := range []struct {
		change func() error
		stops  bool
	}{
		{change: func() error { return nil }},
		{change: func() error { return os.RemoveAll(guests[0]) }},
		{change: func() error { return os.Rename(guests[1], guests[1]+"_resize") }},
		{change: func() error { return os.RemoveAll(guests[1] + "_resize") }},
		{change: func() error { disks.isOpen = false; return nil }, stops: true},
	} {
		if err := step.change(); err != nil {
			t.Fatal(err)
		}
		for range maxAbsence {
			if err := files.stopUnused(a); err != nil {
				t.Fatal(err)
			}
		}
		if got := slices.Equal(disks.stopped, []string{used}); got != step.stops {
			t.Errorf("step %d: stopped %v", i, disks.stopped)
		}
	}
}
