package file

import (
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

var caps = backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true}

func path(t *testing.T, at backends.Locator) string {
	t.Helper()
	u, err := url.Parse(at.Reveal())
	testkit.Must(t, err)
	return u.Path
}

func TestStoreSuite(t *testing.T) {
	for name, make := range map[string]func(t *testing.T) Config{
		"one":  func(t *testing.T) Config { return Config{Folders: []Folder{{Path: t.TempDir()}}} },
		"thin": func(t *testing.T) Config { return Config{Folders: []Folder{{Path: t.TempDir()}}, Thin: true} },
		"two": func(t *testing.T) Config {
			return Config{Folders: []Folder{{Path: t.TempDir(), Priority: 1}, {Path: t.TempDir(), Priority: 2}}, Perm: 0o600}
		},
	} {
		t.Run(name, func(t *testing.T) {
			backendtest.RunSuite(t, func(t *testing.T) backends.Store { return open(t, make(t)) }, backendtest.Options{
				Caps: caps,
				ReplaceObject: func(t *testing.T, at backends.Locator, data []byte) {
					testkit.Must(t, os.WriteFile(path(t, at), data, 0o600))
				},
			})
		})
	}
}

func open(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(t.Context(), c)
	testkit.Must(t, err)
	return s
}

func TestFilesHaveLayoutOfGlance(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: dir}}, Perm: 0o604})
	defer s.Close()
	at := backendtest.PutObject(t, s, "5f2e4a8c", []byte("x"), 1)
	if at.Reveal() != "file://"+dir+"/5f2e4a8c" {
		t.Errorf("at %s", at.Reveal())
	}
	st, err := os.Stat(filepath.Join(dir, "5f2e4a8c"))
	if err != nil || st.Mode().Perm() != 0o604 {
		t.Errorf("%v %v", st.Mode(), err)
	}
	if _, err := s.Stat(t.Context(), backends.NewLocator("filesystem://"+dir+"/5f2e4a8c")); err != nil {
		t.Errorf("the old scheme: %v", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 {
		t.Errorf("%d other entries in the folder, %v", len(entries)-1, err)
	}
}

func TestFilesOutsideFolderAreNotOpened(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "secret")
	dir := t.TempDir()
	s := open(t, Config{Folders: []Folder{{Path: dir}}})
	defer s.Close()
	for _, err := range []error{
		os.WriteFile(outside, []byte("x"), 0o600), os.Symlink(outside, filepath.Join(dir, "link")),
		os.Mkdir(filepath.Join(dir, "folder"), 0o700), syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600),
	} {
		testkit.Must(t, err)
	}
	for _, u := range []string{
		"file://" + outside, "file://" + dir + "/../" + filepath.Base(filepath.Dir(outside)) + "/secret", "file://" + dir + "/link",
		"file://" + dir + "/folder", "file://" + dir, "file://host" + dir + "/link", "http://x/y", ":", "file:" + outside,
	} {
		if _, err := s.Stat(t.Context(), backends.NewLocator(u)); err == nil {
			t.Errorf("%s: found", u)
		}
		if r, err := s.Open(t.Context(), backends.NewLocator(u), "", 0, -1); err == nil {
			r.Close()
			t.Errorf("%s: opened", u)
		}
		if err := s.Delete(t.Context(), backends.NewLocator(u)); err == nil && u != "file://"+dir+"/link" && u != "file://"+dir+"/folder" {
			t.Errorf("%s: deleted", u)
		}
	}
	if _, err := os.Stat(outside); err != nil {
		t.Error("the file outside the folder was deleted")
	}
	for _, key := range []string{"", "../x", "a/b", ".hidden", "nul\x00"} {
		if _, err := s.Create(t.Context(), key, 0); err == nil {
			t.Errorf("the key %q is accepted", key)
		}
	}
}

func TestThinFileHasHoles(t *testing.T) {
	s := open(t, Config{Folders: []Folder{{Path: t.TempDir()}}, Thin: true})
	defer s.Close()
	at := backendtest.PutObject(t, s, "k", make([]byte, 8<<20), 8<<20)
	st, err := os.Stat(path(t, at))
	testkit.Must(t, err)
	if st.Size() != 8<<20 || st.Sys().(*syscall.Stat_t).Blocks > 64 {
		t.Errorf("%d bytes in %d blocks", st.Size(), st.Sys().(*syscall.Stat_t).Blocks)
	}
}
