package upstream

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// The limits for one call to Config.Folder. A copy never skips a write: it fails with errNoCopy.
const (
	// newCopyTimeout is short, because a download without its first byte can still be forwarded.
	newCopyTimeout = 6 * time.Second
	// Later, a download leaves earlier only if another node takes over; see stalled.go.
	folderTimeout = time.Minute
)

// folder is Config.Folder with its free space.
type folder struct {
	cfg       *settings
	tasks     *tasks
	calls     *gate.Gate    // for all calls for which a request waits
	reserving chan struct{} // full while a copy reserves its space, so that two copies don't count the same free bytes
}

func newFolder(cfg *settings, t *tasks) *folder {
	path := cfg.Folder
	calls := gate.New(gate.Config{Timeout: folderTimeout, Probe: func() { _, _, _ = vfs.OS{}.FreeSpace(path) }})
	return &folder{cfg: cfg, tasks: t, calls: calls, reserving: make(chan struct{}, 1)}
}

// check returns an error while a call hangs, so that only the first downloads wait for a silent folder.
func (f *folder) check() error {
	if f.calls.Silence() >= newCopyTimeout {
		return fmt.Errorf("%w: %w", errNoCopy, gate.ErrSilent)
	}
	return nil
}

// isSick reports whether other nodes are better readers.
func (f *folder) isSick() bool {
	return f.check() != nil || f.cfg.IsFolderSick != nil && f.cfg.IsFolderSick()
}

// freeSpace returns the free bytes of the file system for copies, and its size. Both are 0 if they are unknown.
func (f *folder) freeSpace(ctx context.Context) (free, total int64) {
	space, _ := f.calls.Get(ctx, func() (space [2]int64, err error) {
		space[0], space[1], err = vfs.OS{}.FreeSpace(f.cfg.Folder)
		return space, err
	}, nil)
	return space[0], space[1]
}

// createCopyFile creates the folder of a copy with its file.
func (f *folder) createCopyFile(ctx context.Context) (*os.File, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, newCopyTimeout)
	defer cancel()
	file, err := f.calls.Get(ctx, func() (*os.File, error) {
		folder, err := os.MkdirTemp(f.cfg.Folder, "copy-")
		if err != nil {
			return nil, err
		}
		file, err := os.OpenFile(filepath.Join(folder, dataFile), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			_ = os.Remove(folder) // else the next start removes it
		}
		return file, err
	}, func(late *os.File) {
		late.Close()
		_ = os.RemoveAll(filepath.Dir(late.Name()))
	})
	if err != nil && ctx.Err() != nil {
		err = gate.ErrSilent // the context of the readers has not ended
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoCopy, err)
	}
	return file, nil
}

// errCopyHangs means that a second attempt on this node may get the data without the copy.
var errCopyHangs = fmt.Errorf("%w: %w", errNoCopy, gate.ErrSilent)

// readCopy fills p from the file of a copy. It leaves a silent folder early if the download has another way: a range from the
// upstream service, or forwarding before the first byte.
func (cs *Copies) readCopy(ctx context.Context, c *fileCopy, p []byte, off int64) error {
	hasOtherWay := false
	cs.images.ifKnown(c.record.ID, func(m *imageState) {
		hasOtherWay = m.credentials.header != nil && off == 0 || m.mayReadDirectly(cs.cfg.Geometry, dataPart, off)
	})
	if hasOtherWay && cs.folder.check() != nil {
		return errCopyHangs
	}
	wait := ctx
	if hasOtherWay {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, newCopyTimeout+time.Second) // so check knows the silence afterwards
		defer cancel()
	}
	err := cs.folder.calls.For("", c.file.Name()).ReadAt(wait, c.file, p, off)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if gate.HasLeft(err) {
		return errCopyHangs
	}
	return fmt.Errorf("%w: %s", errNoCopy, err.Error()) // an io.EOF would mean success
}

// allocate reserves space. It keeps the descriptor open, because the caller may abandon the call and close the file.
func allocate(file *os.File, size int64) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = unix.Fallocate(int(fd), 0, 0, size) })
	return errors.Join(closed, err)
}

// emptyFile frees the space of a copy that is still open.
func (f *folder) emptyFile(file *os.File) {
	_ = f.calls.DoLong(f.tasks.ctx, func() error { return file.Truncate(0) }, nil) // else its removal frees the space
}
