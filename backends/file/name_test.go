package file

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// failingLinks is a folder in which link returns an error.
type failingLinks struct {
	*os.Root
	err    syscall.Errno
	linked bool // the link exists nevertheless
}

func (f failingLinks) Link(from, to string) error {
	if f.linked {
		if err := f.Root.Link(from, to); err != nil {
			return err
		}
	}
	return &os.LinkError{Op: "linkat", Old: from, New: to, Err: f.err}
}

func TestFilesAreMovedWithoutHardLinks(t *testing.T) {
	for _, in := range []failingLinks{
		{err: syscall.EOPNOTSUPP},
		{err: syscall.ENOSYS},
		{err: syscall.EPERM},
		{err: syscall.EACCES},
		{err: syscall.EMLINK},
		{err: syscall.EEXIST, linked: true},
	} {
		t.Run(in.err.Error(), func(t *testing.T) {
			var err error
			in.Root, err = os.OpenRoot(t.TempDir())
			testkit.Must(t, err)
			defer in.Close()
			testkit.Must(t, errors.Join(in.WriteFile("first", []byte("first"), 0o640), in.WriteFile("late", []byte("late"), 0o640)))
			testkit.Must(t, moveFile(in, "first", "name"))
			if err := moveFile(in, "late", "name"); !errors.Is(err, fs.ErrExist) {
				t.Errorf("a name that is taken: %v", err)
			}
			if err := moveFile(in, "aborted", "other"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a missing file: %v", err)
			}
			names, err := fs.Glob(in.FS(), "*")
			testkit.Must(t, err)
			if got, err := in.ReadFile("name"); err != nil || string(got) != "first" || len(names) != 2 {
				t.Errorf("the file has %q, the folder %v: %v", got, names, err)
			}
		})
	}
}
