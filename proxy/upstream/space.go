package upstream

import (
	"context"
	"errors"
	"os"
	"time"

	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// reserveSpace reserves space for a copy. It returns unix.ENOSPC if too little would stay free, also after idle copies
// and the cache have released space. Slow clients read their copy only every few seconds, and can't continue without
// it. So copies that were read a short time ago are removed last.
func (cs *Copies) reserveSpace(ctx context.Context, file *os.File, size int64) error {
	for try := 0; ; try++ {
		missing, err := cs.folder.reserveIfFits(ctx, file, size)
		if missing <= 0 {
			return err
		}
		_, total := cs.folder.freeSpace(cs.tasks.ctx)
		switch {
		case size > total-cs.folder.configuredFree(total): // for example because a web server has claimed this size
			return unix.ENOSPC
		case try == 0:
			cs.removeIdleCopies(idleInterval)
		case try <= maxReleases:
			if cs.cfg.ReleaseSpace != nil {
				cs.cfg.ReleaseSpace(ctx, missing)
			}
		case try == maxReleases+1:
			cs.removeIdleCopies(0)
		default:
			return unix.ENOSPC
		}
	}
}

// reserveIfFits reserves the space unless bytes are missing.
func (f *folder) reserveIfFits(ctx context.Context, file *os.File, size int64) (missing int64, err error) {
	select {
	case f.reserving <- struct{}{}:
		defer func() { <-f.reserving }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	if missing = f.missingSpace(f.tasks.ctx, size); missing > 0 {
		return missing, nil
	}
	err = f.calls.DoLong(ctx, func() error { return allocate(file, size) }, nil)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, gate.ErrSilent) {
		return 0, err
	}
	return 0, nil // some file systems can't reserve space
}

// missingSpace returns the bytes that the file system lacks for a copy of this size, or for the space that copies
// leave free. The result is not positive if the copy fits, or if the space is unknown.
func (f *folder) missingSpace(ctx context.Context, size int64) int64 {
	free, total := f.freeSpace(ctx)
	if total == 0 {
		return 0
	}
	return size + max(minFree, f.configuredFree(total)) - free
}

// lacksSpace is missingSpace for a download that may need no copy. A silent folder must not delay such a download.
func (f *folder) lacksSpace(ctx context.Context, size int64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return f.check() == nil && f.missingSpace(ctx, size) > 0
}

// configuredFree returns Config.MinFree in bytes, for a file system of this size.
func (f *folder) configuredFree(total int64) int64 {
	if f.cfg.MinFree == nil {
		return 0
	}
	return int64(f.cfg.MinFree() * float64(total))
}
