package file

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"
)

// Delete removes the file and syncs its folder.
func (s *Store) Delete(ctx context.Context, at backends.Locator) error {
	p, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	if err := s.deleteTarget(ctx, at, p); err != nil { // without the link, nobody would find the target again
		return err
	}
	return s.deleteFile(ctx, p)
}

func (s *Store) deleteFile(ctx context.Context, p fileRef) error {
	s.unlinks.Store(&p.name, nil)
	returned := func() { s.unlinks.Delete(&p.name) }
	err := p.unlink(ctx, p.name, func() error { return p.root.Remove(p.name) }, returned)
	//mutate:true TestLateUnlinkIsListedUntilItReturns
	if !errors.Is(err, gate.ErrAbandoned) {
		returned()
	}
	if errors.Is(err, backends.ErrUnavailable) {
		// The server may still get the request, also after the error of a soft mount. A successful retry would hide that
		// from the registry, which would free the name.
		//mutate:delete TestFailedUnlinkIsNotRepeated
		return markedError{err, backends.ErrCircuitOpen}
	}
	if err != nil {
		return err
	}
	return p.syncEntries(ctx)
}

// hangTime is the duration of a call after which its file is not removed.
const hangTime = 2 * time.Second

// unlink refuses a file with a hanging call. The kernel would wait for that call with the lock of the whole folder.
func (o *folderState) unlink(ctx context.Context, name string, remove func() error, late func()) error {
	if o = o.callsFor(unlinks, name); o.gate.FileHangs(hangTime) {
		return newFolderError("file: another call for this file hangs")
	}
	return o.callLong(ctx, remove, late)
}

// LateDeletions returns the names of the files whose unlink has not returned. No new file may get such a name.
func (s *Store) LateDeletions() (names []string) {
	for name := range s.unlinks.Range {
		names = append(names, *name.(*string))
	}
	return names
}

// Abort removes the temporary files of a key. Without them, their writers can't commit.
func (s *Store) Abort(ctx context.Context, at backends.Locator) error {
	p, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	var temps []string
	err = p.forEachName(ctx, func(name string) error {
		if key, ok := parseTempName(name); ok && key == p.name {
			temps = append(temps, name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, temp := range temps {
		if err := p.unlink(ctx, temp, func() error { return p.removeTemp(temp) }, nil); err != nil {
			return err
		}
	}
	return nil
}

// removeTemp blocks. It may happen late, because no temporary name is used twice.
func (o *folderState) removeTemp(name string) error {
	if err := o.root.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
