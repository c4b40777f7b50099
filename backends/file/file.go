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
	"sync"
	"syscall"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"
)

// Config configures the store.
type Config struct {
	Folders []Folder      // at least one
	Former  []string      // absolute paths of folders with older images
	Perm    fs.FileMode   // permissions of new files; 0: the umask decides
	Thin    bool          // leave holes for blocks of zeros
	Timeout time.Duration // longest wait for a folder without progress; 0: 30 s

	// Registry knows the markers of the folders. Without it, the store uses every folder as it is.
	Registry      Registry
	ReadOnly      bool          // the store writes no markers into the folders
	Optional      bool          // nothing depends on a folder without images, so the loss of its marker is no fault
	LookOnly      bool          // without a Registry: create no folder, and open the store also if one is missing
	CheckInterval time.Duration // time between two checks of the folders; 0: 2 s
	StartTimeout  time.Duration // limit for the first check, which can hang on a network file system; 0: 10 s
	Log           *slog.Logger  // nil: no messages
}

// Folder is one folder. New files go to the one with the highest priority, then the most space, that has enough.
type Folder struct {
	Path     string
	Priority int
}

// Store keeps images as files in its folders.
type Store struct {
	dirs []*dir // for uploads, with the highest priority first
	all  []*dir // dirs, and then the former folders
	perm fs.FileMode
	thin bool

	registry Registry
	readOnly bool
	optional bool
	lookOnly bool
	log      *slog.Logger
	stop     context.CancelFunc
	watchers sync.WaitGroup
	unlinks  sync.Map // its keys are the *string with the name of each unlink that has not returned
}

var (
	_ backends.Store         = (*Store)(nil)
	_ backends.Lister        = (*Store)(nil)
	_ backends.Identifier    = (*Store)(nil)
	_ backends.PlaceNamer    = (*Store)(nil)
	_ backends.SpaceReporter = (*Store)(nil)
	_ backends.LocalChecker  = (*Store)(nil)
	_ backends.LinkLister    = (*Store)(nil)
)

// Open opens the folders. Without a Registry, it creates missing ones and fails if one can't be opened. With a
// Registry, unusable folders are used as soon as a later check finds their file systems mounted.
func Open(ctx context.Context, c Config) (*Store, error) {
	if len(c.Folders) == 0 {
		return nil, errors.New("file: the store has no folder")
	}
	s := &Store{perm: c.Perm, thin: c.Thin, registry: c.Registry, readOnly: c.ReadOnly, optional: c.Optional, log: c.Log}
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	for _, p := range c.Folders {
		path, err := filepath.Abs(p.Path)
		if err != nil {
			return nil, fmt.Errorf("file: %w", err)
		}
		d := &dir{path: path, priority: p.Priority, timeout: cmp.Or(c.Timeout, backends.DefaultTimeout)}
		d.reset()
		s.dirs = append(s.dirs, d)
	}
	slices.SortStableFunc(s.dirs, func(a, b *dir) int { return b.priority - a.priority })
	s.all, s.lookOnly = slices.Clone(s.dirs), c.LookOnly
	for _, path := range c.Former {
		d := &dir{path: path, isFormer: true, timeout: s.dirs[0].timeout}
		d.reset()
		s.all = append(s.all, d)
	}
	s.startWatchers(ctx, cmp.Or(c.CheckInterval, checkInterval), cmp.Or(c.StartTimeout, startTimeout))
	for _, d := range s.dirs {
		if o := d.state.Load(); s.registry == nil && !s.lookOnly && o.isChecked() && o.err != nil {
			return nil, errors.Join(o.err, s.Close())
		}
	}
	return s, nil
}

// startTimeout is the longest delay of a start by a folder that does not respond.
const startTimeout = 10 * time.Second

// closeTimeout is the longest delay of Close by folders that do not respond.
const closeTimeout = time.Second

// Close stops the checks and closes the folders. A silent folder is closed when it responds again.
func (s *Store) Close() error {
	s.stop()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		s.watchers.Wait()
		for _, d := range s.all {
			d.state.Load().close()
		}
	}()
	select {
	case <-closed:
	case <-time.After(closeTimeout):
	}
	return nil
}

// Caps returns the abilities of the store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true}
}

// fileRef is a file in an open folder.
type fileRef struct {
	*folderState
	name string
}

// resolveLocation returns the folder of a location, and the name of the file inside of it.
func (s *Store) resolveLocation(at backends.Locator) (fileRef, error) {
	path, ok := parsePath(at)
	if !ok {
		return fileRef{}, errors.New("file: the location does not belong to this store")
	}
	for _, d := range s.all[len(s.dirs):] {
		if name := filepath.Base(path); d.path == filepath.Dir(path) && at.MayBeFormer(name) {
			o, err := d.opened()
			return fileRef{o, name}, err
		}
	}
	for _, d := range s.dirs {
		if rel, err := filepath.Rel(d.path, path); err == nil && filepath.IsLocal(rel) && rel != "." {
			o, err := d.opened()
			return fileRef{o, rel}, err
		}
	}
	return fileRef{}, unnamedFolderError{filepath.Dir(path)}
}

// Stat returns a validator from the time, the size and the inode.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	return s.withFile(ctx, at, func(p fileRef) (backends.Info, error) { return p.stat(ctx) })
}

func (p fileRef) stat(ctx context.Context) (backends.Info, error) {
	var st fs.FileInfo
	err := p.callsFor(reads, p.name).call(ctx, func() (err error) {
		st, err = p.root.Stat(p.name)
		return err
	}, nil)
	if err != nil {
		return backends.Info{}, err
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

// translateError converts an error of the file system, without its path, which is part of a location.
func translateError(err error) error {
	cause := err
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		cause = pe.Err
	} else if le, ok := errors.AsType[*os.LinkError](err); ok {
		cause = le.Err
	}
	switch {
	case err == nil:
		return nil
	//mutate:false TestSilentFolderEndsEachCall
	case errors.Is(err, gate.ErrSilent): // a retry would multiply the timeout
		return newFolderError("file: %w", err)
	case errors.Is(err, syscall.EROFS):
		return markedError{fmt.Errorf("file: %w: %w", backends.ErrUnavailable, cause), backends.ErrNotWritable}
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
