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
func (s *Service) reserveSpace(ctx context.Context, file *os.File, size int64) error {
	for try := 0; ; try++ {
		missing, err := s.reserveIfFits(ctx, file, size)
		if missing <= 0 {
			return err
		}
		_, total := s.freeSpace(s.ctx)
		switch {
		case size > total-s.configuredFree(total): // for example because a web server has claimed this size
			return unix.ENOSPC
		case try == 0:
			s.removeIdleCopies(idleInterval)
		case try <= maxReleases:
			if s.cfg.ReleaseSpace != nil {
				s.cfg.ReleaseSpace(ctx, missing)
			}
		case try == maxReleases+1:
			s.removeIdleCopies(0)
		default:
			return unix.ENOSPC
		}
	}
}

// reserveIfFits reserves the space unless bytes are missing.
func (s *Service) reserveIfFits(ctx context.Context, file *os.File, size int64) (missing int64, err error) {
	select {
	case s.reserving <- struct{}{}:
		defer func() { <-s.reserving }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	if missing = s.missingSpace(s.ctx, size); missing > 0 {
		return missing, nil
	}
	err = s.folder.DoLong(ctx, func() error { return allocate(file, size) }, nil)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, gate.ErrSilent) {
		return 0, err
	}
	return 0, nil // some file systems can't reserve space
}

// missingSpace returns the bytes that the file system lacks for a copy of this size, or for the space that copies
// leave free. The result is not positive if the copy fits, or if the space is unknown.
func (s *Service) missingSpace(ctx context.Context, size int64) int64 {
	free, total := s.freeSpace(ctx)
	if total == 0 {
		return 0
	}
	return size + max(minFree, s.configuredFree(total)) - free
}

// lacksSpace is missingSpace for a download that may need no copy. A silent folder must not delay such a download.
func (s *Service) lacksSpace(ctx context.Context, size int64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return s.checkFolder() == nil && s.missingSpace(ctx, size) > 0
}

// configuredFree returns Config.MinFree in bytes, for a file system of this size.
func (s *Service) configuredFree(total int64) int64 {
	if s.cfg.MinFree == nil {
		return 0
	}
	return int64(s.cfg.MinFree() * float64(total))
}
