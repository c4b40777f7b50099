//go:build servers

package file

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// mounted mounts a small file system and returns its folder.
func mounted(t *testing.T, flags uintptr) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root for a small file system")
	}
	dir := testenv.MountPoint(t)
	testkit.Must(t, unix.Mount("tmpfs", dir, "tmpfs", flags, "size=1m"))
	return dir
}

func TestUploadGoesToFolderWithMostSpaceAmongEquals(t *testing.T) {
	small, large := mounted(t, 0), t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: small}, {Path: large}}})
	defer s.Close()
	if dir := takes(t, s, "k", 1); dir != large {
		t.Errorf("in %s", dir)
	}
}

func TestUploadSkipsUnusableFolders(t *testing.T) {
	for name, c := range map[string]struct {
		flags uintptr
		spoil func(dir string) error
	}{
		"full": {0, func(dir string) error {
			return os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 1<<20), 0o600)
		}},
		"read-only": {unix.MS_RDONLY, func(string) error { return nil }},
		"gone":      {0, func(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH) }},
	} {
		t.Run(name, func(t *testing.T) {
			first, next := mounted(t, c.flags), t.TempDir()
			s := open(t, Config{Folders: []Folder{{Path: first, Priority: 2}, {Path: next, Priority: 1}}})
			defer s.Close()
			testkit.Must(t, c.spoil(first))
			for key, size := range map[string]int64{"known": 1, "unknown": -1} {
				if dir := takes(t, s, key, size); dir != next {
					t.Errorf("%s size: in %s", key, dir)
				}
			}
		})
	}
}

// The store must choose the folder before it writes any data.
func TestUploadSkipsFolderWithoutEnoughSpace(t *testing.T) {
	first, next := mounted(t, 0), t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: first, Priority: 2}, {Path: next, Priority: 1}}})
	defer s.Close()
	for key, c := range map[string]struct {
		size int64
		want string
	}{"fits": {100 << 10, first}, "does not": {2 << 20, next}} {
		w, err := s.Create(t.Context(), key, c.size)
		testkit.Must(t, err)
		if dir := filepath.Dir(path(t, w.Locator())); dir != c.want {
			t.Errorf("%s: in %s", key, dir)
		}
		if err := w.Cancel(); err != nil {
			t.Error(err)
		}
	}
}

func TestReadOnlyFolderIsReported(t *testing.T) {
	s := open(t, Config{Folders: []Folder{{Path: mounted(t, unix.MS_RDONLY)}}})
	defer s.Close()
	_, err := s.Create(t.Context(), "k", 1)
	if !errors.Is(err, unix.EROFS) || !errors.Is(err, backends.ErrUnavailable) || !errors.Is(err, backends.ErrNotWritable) {
		t.Errorf("%v", err)
	}
}

// A missing folder can come back. So its images are unavailable, not deleted.
func TestFileInMissingFolderIsUnavailable(t *testing.T) {
	for name, c := range map[string]struct {
		make func(*testing.T) string
		take func(dir string) error
	}{
		"removed":   {func(t *testing.T) string { return filepath.Join(t.TempDir(), "images") }, os.RemoveAll},
		"unmounted": {func(t *testing.T) string { return mounted(t, 0) }, func(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH) }},
		"replaced": {func(t *testing.T) string { return filepath.Join(t.TempDir(), "images") }, func(dir string) error {
			return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o750), os.Mkdir(dir+"2", 0o750))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := c.make(t)
			s := open(t, Config{Folders: []Folder{{Path: dir}}})
			defer s.Close()
			at := s.dirs[0].locatorFor("missing")
			if _, err := s.Stat(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
				t.Fatalf("while it is there: %v", err)
			}
			testkit.Must(t, c.take(dir))
			_, serr := s.Stat(t.Context(), at)
			_, oerr := s.Open(t.Context(), at, "", 0, -1)
			for op, err := range map[string]error{"stat": serr, "open": oerr, "delete": s.Delete(t.Context(), at)} {
				if !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, backends.ErrNotFound) {
					t.Errorf("%s: %v", op, err)
				}
			}
		})
	}
}
