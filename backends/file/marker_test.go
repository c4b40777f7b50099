package file

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

// records is a Registry with fixed markers and files.
type records struct {
	mu      sync.Mutex
	markers map[string]string
	files   []string
	err     error
	hang    chan struct{} // if not nil, calls wait until it is closed
	asked   int           // number of calls of Files
}

func (r *records) Marker(_ context.Context, folder string) (string, error) {
	if r.hang != nil {
		<-r.hang
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.markers[folder], r.err
}

func (r *records) SetMarker(_ context.Context, folder, text string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.markers == nil {
		r.markers = map[string]string{}
	}
	if r.markers[folder] == "" {
		r.markers[folder] = text
	}
	return r.markers[folder], r.err
}

func (r *records) Files(_ context.Context, _ string, n int) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	return r.files[:min(n, len(r.files))], r.err
}

func (r *records) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
}

// guarded opens a store that checks its folders often.
func guarded(t *testing.T, r *records, change func(*Config), folders ...string) (*Store, *testkit.Log) {
	t.Helper()
	log := &testkit.Log{}
	c := Config{Registry: r, CheckInterval: 5 * time.Millisecond, Log: slog.New(slog.NewTextHandler(log, nil))}
	for _, f := range folders {
		c.Folders = append(c.Folders, Folder{Path: f})
	}
	if change != nil {
		change(&c)
	}
	s := open(t, c)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s, log
}

// isUsed reports whether the first folder of the store is usable.
func isUsed(s *Store) bool {
	_, err := s.dirs[0].opened()
	return err == nil
}

func names(t *testing.T, folder string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

func TestUnmountedFolderIsUnusedUntilMounted(t *testing.T) {
	for name, readOnly := range map[string]bool{"writable": false, "read-only": true} {
		t.Run(name, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), "images")
			r := &records{}
			s, _ := guarded(t, r, nil, folder)
			at := backendtest.PutObject(t, s, "image", []byte("data"), 4)
			testkit.Must(t, os.Rename(folder, folder+".elsewhere"))
			testkit.Must(t, os.Mkdir(folder, 0o755))

			s, log := guarded(t, r, func(c *Config) { c.ReadOnly = readOnly }, folder)
			_, serr := s.Stat(t.Context(), at)
			_, oerr := s.Open(t.Context(), at, "", 0, -1)
			_, cerr := s.Create(t.Context(), "new", 1)
			perr := s.Pending(t.Context(), func(backends.Locator, time.Time) error { return nil })
			for op, err := range map[string]error{
				"stat": serr, "open": oerr, "create": cerr, "pending": perr, "delete": s.Delete(t.Context(), at), "abort": s.Abort(t.Context(), at),
			} {
				if !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, backends.ErrNotFound) || !strings.Contains(err.Error(), "Mount its file system") {
					t.Errorf("%s: %v", op, err)
				}
			}
			if !errors.Is(cerr, backends.ErrNoFolder) {
				t.Errorf("a copy would wait for the folder: %v", cerr)
			}
			if left := names(t, folder); len(left) > 0 {
				t.Errorf("%q were written below the missing file system", left)
			}
			// The periodic check may be the first to miss the folder.
			testkit.WaitUntil(t, "the folder is reported", func() bool { return s.CountUnusable() > 0 && log.Count("level=ERROR") > 0 })
			if log.Count("level=ERROR") != 1 || log.Count("Mount its file system") != 1 || s.CountUnusable() != 1 {
				t.Errorf("away %d, log: %s", s.CountUnusable(), log.String())
			}

			testkit.Must(t, os.Remove(folder))
			testkit.Must(t, os.Rename(folder+".elsewhere", folder))
			testkit.WaitUntil(t, "the folder is used again", func() bool { return isUsed(s) })
			if _, err := s.Stat(t.Context(), at); err != nil {
				t.Error(err)
			}
			testkit.WaitUntil(t, "the folder is logged as usable", func() bool { return log.Count("usable again") == 1 })
		})
	}
}

func TestFolderWithoutMarkerIsUsedOnlyWithKnownImages(t *testing.T) {
	const folder = "images"
	for name, c := range map[string]struct {
		inRegistry, inFolder []string
		known                string
		missing              bool // the folder does not exist
		used                 bool
	}{
		"new folder":                           {missing: true, used: true},
		"empty folder, empty registry":         {used: true},
		"foreign files, empty registry":        {inFolder: []string{"lost+found"}, used: true},
		"upgrade with images":                  {inRegistry: []string{"c", "b", "a"}, inFolder: []string{"a", "x"}, used: true},
		"upgrade while not mounted":            {inRegistry: []string{"a"}},
		"upgrade with the folder gone":         {inRegistry: []string{"a"}, missing: true},
		"another folder at the first start":    {inRegistry: []string{"a"}, inFolder: []string{"x"}},
		"marker lost, images there":            {inRegistry: []string{"a"}, inFolder: []string{"a"}, known: "m", used: true},
		"not mounted, no images yet":           {known: "m"},
		"not mounted, folder gone, no images":  {known: "m", missing: true},
		"not mounted, with images in registry": {inRegistry: []string{"a"}, known: "m"},
	} {
		t.Run(name, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), folder)
			if !c.missing {
				testkit.Must(t, os.Mkdir(folder, 0o755))
			}
			for _, f := range c.inFolder {
				testkit.Must(t, os.WriteFile(filepath.Join(folder, f), nil, 0o600))
			}
			r := &records{files: c.inRegistry, markers: map[string]string{}}
			if c.known != "" {
				r.markers[folder] = c.known
			}
			s, _ := guarded(t, r, nil, folder)
			if isUsed(s) != c.used {
				_, err := s.dirs[0].opened()
				t.Errorf("used: %v, %v", isUsed(s), err)
			}
			if marked := slices.Contains(names(t, folder), MarkerName); marked != c.used {
				t.Errorf("marked: %v", marked)
			}
			b, _ := os.ReadFile(filepath.Join(folder, MarkerName))
			if c.used && (r.markers[folder] == "" || strings.TrimSpace(string(b)) != r.markers[folder]) {
				t.Errorf("marker %q, the registry has %q", b, r.markers[folder])
			}
		})
	}
}

func TestFolderWithoutImagesRaisesNoAlarm(t *testing.T) {
	for name, c := range map[string]struct {
		images                  []string
		needed, missing, alarms bool
	}{
		"empty folder":      {},
		"missing folder":    {missing: true},
		"with images":       {images: []string{"a"}, alarms: true},
		"missing, images":   {images: []string{"a"}, missing: true, alarms: true},
		"uploads depend on": {needed: true, alarms: true},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			if c.missing {
				testkit.Must(t, os.Remove(folder))
			}
			r := &records{files: c.images, markers: map[string]string{folder: "m"}}
			s, log := guarded(t, r, func(to *Config) { to.Optional = !c.needed }, folder)
			if _, err := s.Create(t.Context(), "new", 1); !errors.Is(err, backends.ErrNoFolder) || len(names(t, folder)) > 0 {
				t.Errorf("an upload: %v, the folder has %q", err, names(t, folder))
			}
			if _, err := s.Stat(t.Context(), s.dirs[0].locatorFor("a")); !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, backends.ErrNotFound) {
				t.Errorf("a file: %v", err)
			}
			for what, alarms := range map[string]bool{
				"status": s.CountUnusable() > 0, "log": log.Count("level=ERROR") > 0,
				"sweep": s.Pending(t.Context(), nil) != nil, "list": s.List(t.Context(), nil) != nil,
			} {
				if alarms != c.alarms {
					t.Errorf("%s: alarm %v", what, alarms)
				}
			}

			testkit.Must(t, os.MkdirAll(folder, 0o755))
			testkit.Must(t, os.WriteFile(filepath.Join(folder, MarkerName), []byte("m"), 0o644))
			testkit.WaitUntil(t, "the folder with its marker is used", func() bool { return isUsed(s) && s.CountUnusable() == 0 })
		})
	}
}

// Another node, or a Glance, can store the first image in a shared folder.
func TestVacantFolderRaisesAlarmWithItsFirstImage(t *testing.T) {
	folder := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := &records{markers: map[string]string{folder: "m"}}
		s, _ := guarded(t, r, func(c *Config) { c.Optional, c.CheckInterval = true, checkInterval }, folder)
		r.mu.Lock()
		r.files = []string{"a"}
		r.mu.Unlock()
		time.Sleep(fileListLifetime + 2*checkInterval)
		if s.CountUnusable() != 1 {
			t.Error("nobody misses the folder")
		}
	})
}

func TestFolderWithForeignMarkerIsUnused(t *testing.T) {
	one, two := t.TempDir(), t.TempDir()
	r := &records{}
	for _, folder := range []string{one, two} {
		s, _ := guarded(t, r, nil, folder)
		testkit.Must(t, s.Close())
	}
	testkit.Must(t, os.Remove(filepath.Join(one, MarkerName)))
	testkit.Must(t, os.Rename(filepath.Join(two, MarkerName), filepath.Join(one, MarkerName)))
	s, log := guarded(t, r, nil, one)
	if isUsed(s) || log.Count(r.markers[one]) == 0 {
		t.Errorf("used: %v, log: %s", isUsed(s), log.String())
	}
	// The error message tells operators to write this text into the marker.
	testkit.Must(t, os.WriteFile(filepath.Join(one, MarkerName), []byte(r.markers[one]+"\n"), 0o644))
	testkit.WaitUntil(t, "the folder with the right marker is used", func() bool { return isUsed(s) })
}

func TestMissingFolderDoesNotAffectOthers(t *testing.T) {
	gone, there := t.TempDir(), t.TempDir()
	r := &records{markers: map[string]string{gone: "m"}}
	s, _ := guarded(t, r, func(c *Config) { c.Folders[0].Priority = 100 }, gone, there)
	if dir := takes(t, s, "k", 1); dir != there {
		t.Errorf("in %s", dir)
	}
	if left := names(t, gone); len(left) > 0 {
		t.Errorf("%q in the missing folder", left)
	}
}

func TestNodesThatStartTogetherAgreeOnMarker(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "images")
	r := &records{}
	stores := make([]*Store, 8)
	var nodes sync.WaitGroup
	for i := range stores {
		nodes.Go(func() { stores[i], _ = guarded(t, r, nil, folder) })
	}
	nodes.Wait()
	for i, s := range stores {
		testkit.WaitUntil(t, "the folder is used", func() bool { return isUsed(s) })
		if got := names(t, folder); i == 0 && !slices.Equal(got, []string{MarkerName}) {
			t.Errorf("%q", got)
		}
	}
}

func TestStoreWaitsForUnavailableRegistry(t *testing.T) {
	r := &records{err: errors.New("away")}
	folder := t.TempDir()
	s, _ := guarded(t, r, nil, folder)
	if isUsed(s) {
		t.Error("the store uses an unchecked folder")
	}
	if _, err := s.Create(t.Context(), "k", 1); errors.Is(err, backends.ErrNoFolder) {
		t.Errorf("an unchecked folder counts as missing: %v", err)
	}
	r.fail(nil)
	testkit.WaitUntil(t, "the folder is used", func() bool { return isUsed(s) })
	r.fail(errors.New("away again"))
	if _, err := s.Stat(t.Context(), s.dirs[0].locatorFor("x")); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
	if m := slices.Collect(maps.Values(r.markers)); len(m) != 1 {
		t.Errorf("%q", m)
	}
}

func TestStartDoesNotWaitForHangingFolder(t *testing.T) {
	r := &records{hang: make(chan struct{})}
	s, log := guarded(t, r, func(c *Config) { c.StartTimeout = time.Millisecond }, t.TempDir())
	if _, err := s.Create(t.Context(), "k", 1); !errors.Is(err, backends.ErrUnavailable) || log.Count("does not respond") != 1 {
		t.Errorf("%v, log: %s", err, log.String())
	}
	close(r.hang)
	testkit.WaitUntil(t, "the folder is used", func() bool { return isUsed(s) })
}

func TestFileListOfRegistryIsReused(t *testing.T) {
	r, folder := &records{files: []string{"a"}}, t.TempDir()
	s, _ := guarded(t, r, nil, folder)
	for range 5 {
		before := s.dirs[0].state.Load()
		testkit.WaitUntil(t, "another check", func() bool { return s.dirs[0].state.Load() != before })
	}
	r.mu.Lock()
	if r.asked != 1 {
		t.Errorf("%d calls", r.asked)
	}
	r.mu.Unlock()
	testkit.Must(t, os.WriteFile(filepath.Join(folder, "a"), nil, 0o600))
	testkit.WaitUntil(t, "the folder with the image is used", func() bool { return isUsed(s) })
}
