//go:build servers

package file

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// faulty is a store without periodic checks and with one file, in a folder with faults.
type faulty struct {
	*Store
	folder *testenv.FaultyFolder
	at     backends.Locator
}

func newFaulty(t *testing.T) faulty {
	folder := testenv.NewFaultyFolder(t, t.TempDir())
	s, _ := guarded(t, &records{}, func(c *Config) { c.Timeout, c.CheckInterval = time.Hour, time.Hour }, folder.Path)
	f := faulty{s, folder, backendtest.PutObject(t, s, "image", []byte("data"), 4)}
	t.Cleanup(folder.Heal)
	return f
}

// shortenTimeout comes after the calls that must succeed also on a busy machine.
func (f faulty) shortenTimeout() {
	f.dirs[0].state.Load().gate = gate.New(gate.Config{Timeout: 10 * time.Millisecond})
}

// callsOf returns one call of each kind.
func callsOf(t *testing.T, f faulty) map[string]func() error {
	ctx := t.Context()
	r, err := f.Open(ctx, f.at, "", 0, -1)
	testkit.Must(t, err)
	t.Cleanup(func() { r.Close() })
	upload := func(key string) backends.Writer {
		w, err := f.Create(ctx, key, -1)
		testkit.Must(t, err)
		testkit.Must(t, errorOf(w.Write([]byte("x"))))
		t.Cleanup(func() { w.Cancel() })
		return w
	}
	running, complete := upload("running"), upload("complete")
	return map[string]func() error{
		"stat":    func() error { return errorOf(f.Stat(ctx, f.at)) },
		"open":    func() error { return errorOf(f.Open(ctx, f.at, "", 0, -1)) },
		"read":    func() error { return errorOf(io.ReadAll(r)) },
		"create":  func() error { return errorOf(f.Create(ctx, "new", 1)) },
		"write":   func() error { return errorOf(running.Write([]byte("x"))) },
		"commit":  func() error { return errorOf(complete.Commit(ctx)) },
		"delete":  func() error { return f.Delete(ctx, f.at) },
		"abort":   func() error { return f.Abort(ctx, f.at) },
		"list":    func() error { return f.List(ctx, nil) },
		"pending": func() error { return f.Pending(ctx, nil) },
		"measure": func() error { return errorOf(f.dirs[0].measure(ctx)) },
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestSilentFolderEndsEachCall(t *testing.T) {
	f := newFaulty(t)
	calls := callsOf(t, f)
	f.shortenTimeout()
	f.folder.Set(testenv.FolderFault{Silent: true})
	for name, call := range calls {
		if err := call(); !errors.Is(err, backends.ErrUnavailable) || !errors.Is(err, backends.ErrCircuitOpen) || backends.IsFolderFault(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	testkit.Must(t, f.Close())
}

func TestFaultsOfAccessMakeFilesUnavailable(t *testing.T) {
	for _, errno := range []syscall.Errno{unix.ESTALE, unix.EIO, unix.EACCES, unix.ENOTCONN, unix.EMFILE, unix.ENOENT} {
		f := newFaulty(t)
		calls := callsOf(t, f)
		f.folder.Set(testenv.FolderFault{Errno: errno})
		for name, call := range calls {
			if err := call(); !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, backends.ErrNotFound) {
				t.Errorf("%s with %q: %v", name, errno, err)
			}
		}
	}
}

func TestFileUnderMissingMarkerIsUnavailable(t *testing.T) {
	f := newFaulty(t)
	f.folder.Set(testenv.FolderFault{NotMounted: true})
	if _, err := f.Stat(t.Context(), f.at); !errors.Is(err, backends.ErrUnavailable) {
		t.Error(err)
	}
}

func TestRunningUploadsNameFullAndReadOnlyFolders(t *testing.T) {
	for want, fault := range map[error]testenv.FolderFault{backends.ErrFull: {Full: true}, backends.ErrNotWritable: {ReadOnly: true}} {
		f := newFaulty(t)
		calls := callsOf(t, f)
		f.folder.Set(fault)
		for _, name := range []string{"write", "commit"} {
			if err := calls[name](); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
	}
}

func TestAbandonedReadLeavesBufferAlone(t *testing.T) {
	f := newFaulty(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, err := f.Open(ctx, f.at, "", 0, -1)
	testkit.Must(t, err)
	f.folder.Set(testenv.FolderFault{SilentData: true})
	buffer, result := []byte("mine"), make(chan error, 1)
	go func() { result <- errorOf(r.Read(buffer)) }()
	testkit.WaitUntil(t, "the read hangs", func() bool { return f.folder.Counts().Waiting > 0 })
	cancel()
	err = <-result
	testkit.Must(t, r.Close())
	f.folder.Heal()
	testkit.WaitUntil(t, "the read returns", func() bool {
		return f.dirs[0].state.Load().gate.For(reads, "").Silence() == 0
	})
	if !errors.Is(err, context.Canceled) || string(buffer) != "mine" {
		t.Errorf("%v, and the buffer has %q", err, buffer)
	}
}

func TestCancelIsNotCleanWhileACallMayHappen(t *testing.T) {
	f := newFaulty(t)
	w, err := f.Create(t.Context(), "new", -1)
	testkit.Must(t, err)
	f.shortenTimeout()
	f.folder.Set(testenv.FolderFault{Silent: true})
	if errorOf(w.Write(nil)) == nil || w.Cancel() == nil {
		t.Error("the upload claims a result, but its file can still appear")
	}
	f.folder.Heal()
	w.(*writer).changes.Wait()
	testkit.WaitUntil(t, "the late file is removed", func() bool {
		return f.dirs[0].state.Load().gate.Silence() == 0 && slices.Equal(names(t, f.folder.Dir), []string{MarkerName, "image"})
	})
}

func TestLateUnlinkIsListedUntilItReturns(t *testing.T) {
	f := newFaulty(t)
	f.shortenTimeout()
	f.folder.Set(testenv.FolderFault{Silent: true})
	err := backends.Retry(f, backends.Retries{Max: 3}).Delete(t.Context(), f.at)
	if late := f.LateDeletions(); err == nil || !slices.Equal(late, []string{"image"}) {
		t.Errorf("%v, and the unlinks %q", err, late)
	}
	f.folder.Heal()
	testkit.WaitUntil(t, "the unlink returns", func() bool { return len(f.LateDeletions()) == 0 })
}

func TestIdleFolderIsReportedAndReturns(t *testing.T) {
	folder := testenv.NewFaultyFolder(t, t.TempDir())
	s, log := guarded(t, &records{}, func(c *Config) { c.Timeout = 300 * time.Millisecond }, folder.Path)
	works := func() bool { return s.CountUnusable() == 0 }
	testkit.WaitUntil(t, "the folder is used", works)
	for cause, fault := range map[string]testenv.FolderFault{
		"does not respond": {Silent: true}, "stale": {Errno: unix.ESTALE}, "marker": {NotMounted: true},
	} {
		folder.Set(fault)
		testkit.WaitUntil(t, cause, func() bool { return strings.Contains(s.DescribeFault(), cause) && s.CountUnusable() == 1 })
		log.WaitFor(t, "level=ERROR", cause)
		folder.Heal()
		testkit.WaitUntil(t, "the folder is used again", works)
	}
}

func TestStoreStartsAndWorksBesideSilentFolder(t *testing.T) {
	silent, healthy := testenv.NewFaultyFolder(t, t.TempDir()), t.TempDir()
	silent.Set(testenv.FolderFault{Silent: true})
	s, _ := guarded(t, &records{}, func(c *Config) { c.StartTimeout, c.Folders[0].Priority = time.Millisecond, 1 }, silent.Path, healthy)
	testkit.WaitUntil(t, "the healthy folder is used", func() bool { return s.CountUnusable() == 1 })
	if dir := takes(t, s, "5f2e4a8c-0000-4000-8000-000000000000", 1); dir != healthy {
		t.Errorf("in %s", dir)
	}
	listed := 0
	err := s.List(t.Context(), func(string, backends.Locator) error {
		listed++
		return nil
	})
	if listed != 1 || !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("%d files, %v", listed, err)
	}
	silent.Heal()
	testkit.WaitUntil(t, "both folders are used", func() bool { return s.CountUnusable() == 0 })
}

func TestNewMountReplacesSilentOne(t *testing.T) {
	folder, point := testenv.NewFaultyFolder(t, t.TempDir()), testenv.MountPoint(t)
	testkit.Must(t, unix.Mount(folder.Path, point, "", unix.MS_BIND, ""))
	link := t.TempDir() + "/images"
	testkit.Must(t, unix.Symlink(point, link))
	s, _ := guarded(t, &records{}, func(c *Config) { c.Timeout = 300 * time.Millisecond }, link)
	testkit.WaitUntil(t, "the folder is used", func() bool { return isUsed(s) })
	folder.Set(testenv.FolderFault{Silent: true})
	testkit.WaitUntil(t, "the folder is silent", func() bool { return s.CountUnusable() == 1 })
	testkit.Must(t, unix.Unmount(point, unix.MNT_DETACH))
	testkit.Must(t, unix.Mount(folder.Dir, point, "", unix.MS_BIND, ""))
	testkit.WaitUntil(t, "the new mount is used", func() bool { return s.CountUnusable() == 0 })
}

func TestSpaceCountsEachFileSystemOnce(t *testing.T) {
	one, two := mounted(t, 0), mounted(t, 0)
	s := open(t, Config{Folders: []Folder{{Path: one + "/a"}, {Path: one + "/b"}, {Path: two}}})
	defer s.Close()
	backendtest.PutObject(t, s, "k", testkit.Bytes(64<<10), -1)
	if free, total, err := s.Space(t.Context()); err != nil || total != 2<<20 || free != total-64<<10 {
		t.Errorf("%d of %d bytes, %v", free, total, err)
	}
}
