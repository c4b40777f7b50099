package disk

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"glimpse/registry/base/vfs"
)

const (
	smallProbe = 64 << 10 // the shortest write that bypasses the page cache
	largeProbe = 4 << 20
	// suspicionProbe follows a late or failed call, and is as large as any call. Several can run at once.
	suspicionProbe = largePiece
	// maxProbeTime is for writing a large probe, and again for reading it.
	maxProbeTime = largeProbe*time.Second/minRate + 4*nameCallTime
	maxProbeSync = time.Second
)

var (
	errUnreadable = errors.New("reading fails")
	errTooSlow    = fmt.Errorf("less than %d MiB/s", minRate>>20)
	errSlowWrites = fmt.Errorf("writes reach %w", errTooSlow)
)

// probe writes, reads and removes a file. It creates the cache directory if that was deleted. timed also tests the speed.
func (t *Tier) probe(g *guardedFS, size int64, timed bool) (err error) {
	name := filepath.Join(t.dir, tempPrefix+"probe") // the next probe removes the file of an abandoned one
	if size == suspicionProbe {
		name = filepath.Join(t.dir, t.tempName())
	}
	defer func() {
		if errors.Is(err, ErrAbandoned) { // a removal would wait for the abandoned call
			return
		}
		if removal := g.Remove(name); err == nil && !errors.Is(removal, fs.ErrNotExist) {
			err = removal
		}
	}()
	if err = t.writeProbe(g, name, size, timed); err != nil && !errors.Is(err, errSlowWrites) {
		if _, listing := g.ReadDir(t.dir); listing != nil && !errors.Is(listing, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", errUnreadable, listing)
		}
		return err
	}
	began := time.Now()
	if _, err := vfs.ReadFile(g, name, size); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	if timed && time.Since(began) > maxProbeTime {
		return errTooSlow
	}
	return err
}

func (t *Tier) writeProbe(g *guardedFS, name string, size int64, timed bool) error {
	if err := g.MkdirAll(t.dir); err != nil {
		return err
	}
	free, _, err := g.FreeSpace(t.dir)
	if err != nil {
		return err
	}
	data := make([]byte, min(size, max(free/2, pageSize))) // the chunks may fill a healthy disk
	if timed {
		_, _ = rand.Read(data) // never fails. Some file systems don't write zeros
	}
	began := time.Now()
	f, err := g.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if written := time.Now(); err == nil && size == largeProbe {
		isSlow := timed && written.Sub(began) > maxProbeTime
		if !isSlow {
			err = f.Sync()
		}
		if err == nil && (isSlow || timed && time.Since(written) > maxProbeSync) {
			err = errSlowWrites
		}
	}
	return errors.Join(err, f.Close())
}
