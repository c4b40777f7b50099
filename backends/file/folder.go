package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"
)

// dir is one folder of a store.
type dir struct {
	path     string // absolute, as in locations
	priority int
	isFormer bool
	timeout  time.Duration
	state    atomic.Pointer[folderState]
	isRemote atomic.Bool // transfers then avoid statfs, which can hang alone

	// Only the checks use these fields, and only one check runs at a time.
	files    []string // names from the registry
	filesAt  time.Time
	target   string // the path without symbolic links, when the folder was last opened
	mounts   string // result of currentMounts when the gate was made, or the folder was opened
	reported error  // the last state in the log

	failedChecks int
}

// folderState is either an open folder or the reason why it is unusable.
type folderState struct {
	*dir
	gate     *gate.Gate // runs all system calls; see callsFor
	root     *os.Root   // opens no file outside the folder, not even through symbolic links
	realPath string     // path without symbolic links; "": unknown
	marked   bool       // root had a marker when it was opened
	err      error
}

var (
	errNoAnswer  = fmt.Errorf("file: %w", gate.ErrSilent)
	errUnmounted = errors.New("the folder of the store is missing; is its file system mounted?")
)

// isFault reports whether the operator has to repair the folder.
func isFault(err error) bool { return err != nil && !errors.Is(err, backends.ErrVacant) }

// opened returns the state of the folder, and the reason if the folder is unusable.
func (d *dir) opened() (*folderState, error) {
	o := d.state.Load()
	if isFault(o.err) {
		return o, newFolderError("%s", o.err.Error()) // not wrapped: a missing folder is not a missing image
	}
	return o, o.err
}

// isChecked reports whether the last check of the folder had a result.
func (o *folderState) isChecked() bool {
	return !errors.Is(o.err, errNoAnswer) && !errors.Is(o.err, errUnchecked)
}

// markedError adds a mark such as backends.ErrNoFolder to an error, and keeps its text.
type markedError struct {
	error
	mark error
}

func (e markedError) Unwrap() []error { return []error{e.mark, e.error} }

func (d *dir) locatorFor(key string) backends.Locator {
	return backends.NewLocator((&url.URL{Scheme: "file", Path: filepath.Join(d.path, key)}).String())
}

// The kinds of calls. Each kind can hang while the others work.
const (
	uploads    = "" // the kind of folderState.gate itself
	checks     = "checks"
	reads      = "reads"
	closes     = "closes"
	unlinks    = "unlinks"
	spaceCalls = "space"
)

// callsFor returns the folder with the gate for one kind of calls to a file.
func (o *folderState) callsFor(kind, file string) *folderState {
	view := *o
	view.gate = o.gate.For(kind, file)
	return &view
}

// checkGate runs the calls that decide whether the whole folder is usable.
func (o *folderState) checkGate() *gate.Gate { return o.gate.For(checks, "") }

// call runs system calls through the gate, and translates their error. After an error, the caller must not touch the variables of fn.
func (o *folderState) call(ctx context.Context, fn func() error, late func()) error {
	return translateError(o.gate.Do(ctx, func() error { return o.confirmAbsence(fn()) }, late))
}

// callLong is call for system calls that may wait until the server has written or freed much data.
func (o *folderState) callLong(ctx context.Context, fn func() error, late func()) error {
	return translateError(o.gate.DoLong(ctx, func() error { return o.confirmAbsence(fn()) }, late))
}

// confirmAbsence reports a file as missing only if the whole folder is not missing. It blocks.
func (o *folderState) confirmAbsence(err error) error {
	if errors.Is(err, fs.ErrNotExist) && o.checkMounted() != nil {
		return errUnmounted
	}
	return err
}

// checkMounted returns errUnmounted unless the path still leads to the open folder. An unmount or another mount changes that.
// A server that exports an empty folder instead shows only in the marker. checkMounted blocks.
func (o *folderState) checkMounted() error {
	opened, err := o.root.Stat(".")
	if err != nil {
		return errUnmounted
	}
	if now, err := os.Stat(o.path); err != nil || !os.SameFile(opened, now) {
		return errUnmounted
	}
	//mutate:false TestFileUnderMissingMarkerIsUnavailable
	if o.marked {
		if _, err := o.root.Lstat(MarkerName); err != nil {
			return errUnmounted
		}
	}
	return nil
}

// openFile opens a file for reading. The caller closes the file with closeFile.
func (o *folderState) openFile(ctx context.Context, name string) (*os.File, error) {
	f, err := o.gate.For(reads, name).Get(ctx, func() (*os.File, error) {
		f, err := o.root.Open(name)
		return f, o.confirmAbsence(err)
	}, func(f *os.File) { f.Close() })
	return f, translateError(err)
}

// closeWait limits the wait of closeFile, together with the silence of the folder so far.
const closeWait = time.Second

// closeFile waits for a healthy folder, because the deletion of an open file frees no space, and leaves a hidden file on NFS.
func (o *folderState) closeFile(name string, f *os.File) {
	closed := make(chan struct{})
	o.gate.For(closes, name).Go(func() {
		f.Close()
		close(closed)
	})
	select {
	case <-closed:
	case <-time.After(closeWait - o.gate.For(reads, name).Silence()):
	}
}

// close blocks.
func (o *folderState) close() {
	if o.root != nil {
		_ = o.root.Close() // no data was written through this handle
	}
}

// syncEntries makes changes of the folder's entries durable.
func (o *folderState) syncEntries(ctx context.Context) error {
	return o.callLong(ctx, func() error {
		f, err := o.root.Open(".")
		if err != nil {
			return err
		}
		defer f.Close()
		return f.Sync()
	}, nil)
}
