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

	"golang.org/x/sys/unix"
)

// checkInterval is the default time between two checks of the folders.
const checkInterval = 2 * time.Second

// checkTimeout limits the check of one folder.
const checkTimeout = 20 * time.Second

// dir is one folder of a store.
type dir struct {
	path     string // absolute, as in locations
	priority int
	state    atomic.Pointer[folderState]

	// Only the checks use these fields, and only one check runs at a time.
	files   []string // names from the registry
	filesAt time.Time
}

// folderState is either an open folder or the reason why it is unusable.
type folderState struct {
	root *os.Root // opens no file outside the folder, not even through symbolic links
	err  error
}

// isFault reports whether the operator has to repair the folder.
func isFault(err error) bool { return err != nil && !errors.Is(err, backends.ErrVacant) }

// openedRoot returns the open folder, or the reason why it is unusable.
func (d *dir) openedRoot() (*os.Root, error) {
	o := d.state.Load()
	if o == nil {
		return nil, newFolderError("file: the folder does not respond")
	}
	if isFault(o.err) {
		return nil, newFolderError("%s", o.err.Error()) // not wrapped: a missing folder is not a missing image
	}
	return o.root, o.err
}

// isChecked reports whether the last check of the folder had a result.
func (d *dir) isChecked() bool {
	o := d.state.Load()
	return o != nil && !errors.Is(o.err, errUnchecked)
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

// isMounted reports whether the path still leads to the open folder. An unmount or another mount changes that.
func (d *dir) isMounted() bool {
	root, err := d.openedRoot()
	if err != nil {
		return false
	}
	opened, err := root.Stat(".")
	if err != nil {
		return false
	}
	now, err := os.Stat(d.path)
	return err == nil && os.SameFile(opened, now)
}

// CountUnusable returns the number of unusable folders, without the vacant ones.
func (s *Store) CountUnusable() (n int) {
	for _, d := range s.dirs {
		if _, err := d.openedRoot(); isFault(err) {
			n++
		}
	}
	return n
}

// isStillVacant spares the registry a query every few seconds, because a folder can stay vacant for ever.
func (d *dir) isStillVacant() bool {
	if _, err := d.openedRoot(); !errors.Is(err, backends.ErrVacant) || time.Since(d.filesAt) >= fileListLifetime {
		return false
	}
	_, err := os.Lstat(filepath.Join(d.path, MarkerName))
	return errors.Is(err, fs.ErrNotExist)
}

// ensureOpen opens a closed folder, or returns the reason why it is unusable.
func (s *Store) ensureOpen(ctx context.Context, d *dir) error {
	if d.isMounted() || d.isStillVacant() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	root, err := s.openRoot(ctx, d)
	if err != nil {
		err = fmt.Errorf("file: %w", err)
	}
	if ctx.Err() != nil && err != nil && d.state.Load() != nil {
		return err // the context ended, so the state of the folder is unknown
	}
	old := d.state.Swap(&folderState{root, err})
	if old != nil && old.root != nil {
		_ = old.root.Close() // no data was written through this handle
	}
	s.reportChange(d, old, err)
	return err
}

// reportChange logs each change of a folder between usable and unusable once.
func (s *Store) reportChange(d *dir, old *folderState, err error) {
	var before error
	if old != nil {
		before = old.err
	}
	switch {
	case fmt.Sprint(before) == fmt.Sprint(err):
	case isFault(err):
		s.log.Error("a folder of a store is unusable: requests for its images get the status 503", "folder", d.path, "error", err)
	case err != nil:
		s.log.Info("a folder of a store is not used", "folder", d.path, "reason", err)
	default:
		s.log.Info("a folder of a store is usable again", "folder", d.path)
	}
	if s.onUnavailable != nil && isFault(before) != isFault(err) {
		change := 1
		if isFault(before) {
			change = -1
		}
		s.onUnavailable(change)
	}
}

// checkPeriodically finds newly mounted folders, until ctx ends.
func (s *Store) checkPeriodically(ctx context.Context, every time.Duration) {
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		s.checkFolders(ctx)
	}
}

func (s *Store) checkFolders(ctx context.Context) {
	for _, d := range s.dirs {
		_ = s.ensureOpen(ctx, d) // ensureOpen has logged the error
	}
}

// translateError reports a missing file as ErrNotFound only if the whole folder is not missing.
func (d *dir) translateError(err error) error {
	if errors.Is(err, fs.ErrNotExist) && !d.isMounted() {
		return fmt.Errorf("file: the folder of the store is missing; is its file system mounted? %w", backends.ErrUnavailable)
	}
	return translateError(err)
}

// CheckFolderAccess returns the reason if this process can't use or create a folder. It changes nothing.
func CheckFolderAccess(path string, write bool) error {
	mode, verb := uint32(unix.R_OK|unix.X_OK), "read"
	if write {
		mode, verb = mode|unix.W_OK, "written"
	}
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(path) != path {
		if err := CheckFolderAccess(filepath.Dir(path), true); err != nil {
			return fmt.Errorf("%s does not exist and can't be created: %w", path, err)
		}
		return nil
	}
	switch {
	case err != nil:
		return err
	case !st.IsDir():
		return fmt.Errorf("%s is not a folder", path)
	}
	if err := unix.Access(path, mode); err != nil {
		return fmt.Errorf("%s can't be %s: %w", path, verb, err)
	}
	return nil
}
