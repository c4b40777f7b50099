package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"glimpse/backends"
)

// Config configures the store.
type Config struct {
	Folders []Folder    // at least one
	Perm    fs.FileMode // permissions of new files; 0: the umask decides
	Thin    bool        // leave holes for blocks of zeros

	// Registry knows the markers of the folders. Without it, the store uses every folder as it is.
	Registry      Registry
	ReadOnly      bool             // the store writes no markers into the folders
	Optional      bool             // nothing depends on a folder without images, so the loss of its marker is no fault
	CheckInterval time.Duration    // time between two checks of the folders; 0: 2 s
	StartTimeout  time.Duration    // limit for the first check, which can hang on a network file system; 0: 10 s
	Log           *slog.Logger     // nil: no messages
	OnUnavailable func(change int) // receives 1 when a folder becomes unusable and -1 when it is usable again; may be nil
}

// Folder is one folder. New files go to the one with the highest priority, then the most space, that has enough.
type Folder struct {
	Path     string
	Priority int
}

// Store keeps images as files in its folders.
type Store struct {
	dirs []*dir // highest priority first
	perm fs.FileMode
	thin bool

	registry      Registry
	readOnly      bool
	optional      bool
	log           *slog.Logger
	onUnavailable func(int)
	stop          context.CancelFunc
	stopped       chan struct{}
}

var _ backends.Store = (*Store)(nil)

// Open opens the folders. Without a Registry, it creates missing ones and fails if one can't be opened. With a
// Registry, unusable folders are used as soon as a later check finds their file systems mounted.
func Open(ctx context.Context, c Config) (*Store, error) {
	if len(c.Folders) == 0 {
		return nil, errors.New("file: the store has no folder")
	}
	s := &Store{perm: c.Perm, thin: c.Thin, registry: c.Registry, readOnly: c.ReadOnly, optional: c.Optional, log: c.Log, onUnavailable: c.OnUnavailable, stop: func() {}, stopped: make(chan struct{})}
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	for _, p := range c.Folders {
		path, err := filepath.Abs(p.Path)
		if err != nil {
			return nil, fmt.Errorf("file: %w", err)
		}
		s.dirs = append(s.dirs, &dir{path: path, priority: p.Priority})
	}
	slices.SortStableFunc(s.dirs, func(a, b *dir) int { return b.priority - a.priority })
	if s.registry == nil {
		close(s.stopped)
		for _, d := range s.dirs {
			if err := s.ensureOpen(ctx, d); err != nil {
				return nil, errors.Join(err, s.Close())
			}
		}
		return s, nil
	}
	watched, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	first, began, wait := make(chan struct{}), time.Now(), cmp.Or(c.StartTimeout, startTimeout)
	go func() {
		defer close(s.stopped)
		s.checkFolders(watched)
		if close(first); time.Since(began) > wait {
			s.log.Info("the folders of a store respond again")
		}
		s.checkPeriodically(watched, cmp.Or(c.CheckInterval, checkInterval))
	}()
	select {
	case <-first:
	case <-ctx.Done():
	case <-time.After(wait):
		s.log.Error("a folder of a store does not respond: requests for its images get the status 503 until it responds")
	}
	return s, nil
}

// startTimeout is the longest delay of a start by a folder that does not respond.
const startTimeout = 10 * time.Second

// closeTimeout limits the wait for a check, which hangs in the kernel if a network file system is down.
const closeTimeout = time.Second

// Close stops the checks and closes the folders.
func (s *Store) Close() error {
	s.stop()
	select {
	case <-s.stopped:
	case <-time.After(closeTimeout):
	}
	var errs []error
	for _, d := range s.dirs {
		if o := d.state.Load(); o != nil && o.root != nil {
			errs = append(errs, o.root.Close())
		}
	}
	return errors.Join(errs...)
}

// Caps returns the abilities of the store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true}
}

// fileRef is a file in an open folder.
type fileRef struct {
	*dir
	root *os.Root
	name string
}

// resolveLocation returns the folder of a location, and the name of the file inside of it.
func (s *Store) resolveLocation(at backends.Locator) (fileRef, error) {
	path, ok := parsePath(at)
	if !ok {
		return fileRef{}, errors.New("file: the location does not belong to this store")
	}
	for _, d := range s.dirs {
		if rel, err := filepath.Rel(d.path, path); err == nil && filepath.IsLocal(rel) && rel != "." {
			root, err := d.openedRoot()
			return fileRef{d, root, rel}, err
		}
	}
	return fileRef{}, fmt.Errorf("file: the location is outside the store's folders: %w", backends.ErrNotFound)
}

// Stat returns a validator from the time, the size and the inode.
func (s *Store) Stat(_ context.Context, at backends.Locator) (backends.Info, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return backends.Info{}, err
	}
	st, err := p.root.Stat(p.name)
	if err != nil {
		return backends.Info{}, p.translateError(err)
	}
	if !st.Mode().IsRegular() {
		return backends.Info{}, fmt.Errorf("file: the location is not a regular file: %w", backends.ErrNotFound)
	}
	return backends.Info{Size: st.Size(), Validator: fileVersion(st)}, nil
}

// fileVersion returns the validator. Overwriting changes the time or the size, and replacing the inode.
func fileVersion(st fs.FileInfo) string {
	var ino uint64
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		ino = sys.Ino
	}
	return fmt.Sprintf("%d-%d-%d", st.ModTime().UnixNano(), st.Size(), ino)
}

// Delete removes the file and syncs its folder.
func (s *Store) Delete(_ context.Context, at backends.Locator) error {
	p, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	if err := p.root.Remove(p.name); err != nil {
		return p.translateError(err)
	}
	return syncFolder(p.root)
}

// syncFolder makes changes of the folder's entries durable.
func syncFolder(root *os.Root) error {
	f, err := root.Open(".")
	if err != nil {
		return translateError(err)
	}
	defer f.Close()
	return translateError(f.Sync())
}

// Pending lists the temporary files of unfinished uploads.
func (s *Store) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	for _, d := range s.dirs {
		root, err := d.openedRoot()
		if errors.Is(err, backends.ErrVacant) {
			continue
		}
		if err != nil {
			return err
		}
		entries, err := fs.ReadDir(root.FS(), ".")
		if err != nil {
			return translateError(err)
		}
		for _, e := range entries {
			if err := ctx.Err(); err != nil {
				return err
			}
			key, ok := parseTempName(e.Name())
			if !ok {
				continue
			}
			st, err := e.Info()
			if errors.Is(err, fs.ErrNotExist) {
				continue // the upload has ended since ReadDir
			}
			if err != nil {
				return translateError(err)
			}
			if err := fn(d.locatorFor(key), st.ModTime()); err != nil {
				return err
			}
		}
	}
	return nil
}

// Abort removes the temporary files of a key. Without them, their writers can't commit.
func (s *Store) Abort(ctx context.Context, at backends.Locator) error {
	p, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	entries, err := fs.ReadDir(p.root.FS(), ".")
	if err != nil {
		return translateError(err)
	}
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		if k, ok := parseTempName(e.Name()); !ok || k != p.name {
			continue
		}
		if err := p.root.Remove(e.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return translateError(err)
		}
	}
	return nil
}

// translateError converts an error of the file system, without its path, which is part of a location.
func translateError(err error) error {
	var pe *fs.PathError
	var le *os.LinkError
	cause := err
	switch {
	case errors.As(err, &pe):
		cause = pe.Err
	case errors.As(err, &le):
		cause = le.Err
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("file: %w", backends.ErrNotFound)
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("file: %w", backends.ErrExists)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("file: %w: %w", backends.ErrFull, cause)
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	}
	return fmt.Errorf("file: %w: %w", backends.ErrUnavailable, cause)
}

// parsePath returns the path in a location.
func parsePath(at backends.Locator) (path string, ok bool) {
	u, err := url.Parse(at.Reveal())
	if err != nil || u.Scheme != "file" && u.Scheme != "filesystem" || u.Host != "" && u.Host != "localhost" {
		return "", false
	}
	return filepath.Clean(u.Path), true
}

// Owns recognizes the files in the folders, but not in those below them, which can belong to another store.
func Owns(folders ...string) func(backends.Locator) bool {
	return func(at backends.Locator) bool {
		path, ok := parsePath(at)
		return ok && slices.Contains(folders, filepath.Dir(path))
	}
}

// listBatch is the number of names in memory at once.
const listBatch = 1000

// List lists the image files in all folders.
func (s *Store) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	for _, d := range s.dirs {
		if err := d.list(ctx, fn); err != nil && !errors.Is(err, backends.ErrVacant) {
			return err
		}
	}
	return nil
}

func (d *dir) list(ctx context.Context, fn func(string, backends.Locator) error) error {
	root, err := d.openedRoot()
	if err != nil {
		return err
	}
	f, err := root.Open(".")
	if err != nil {
		return d.translateError(err)
	}
	defer f.Close()
	for ctx.Err() == nil {
		entries, err := f.ReadDir(listBatch)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return d.translateError(err)
		}
		for _, e := range entries {
			if _, _, ok := backends.ParseImageKey(e.Name()); !ok || !e.Type().IsRegular() {
				continue
			}
			if err := fn(e.Name(), d.locatorFor(e.Name())); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}
