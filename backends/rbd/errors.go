//go:build ceph

package rbd

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"glimpse/backends"
)

// errnoOf returns the errno of an error from librados or librbd, or 0.
func errnoOf(err error) syscall.Errno {
	var c interface{ ErrorCode() int }
	if !errors.As(err, &c) {
		return 0
	}
	n := c.ErrorCode()
	return syscall.Errno(max(n, -n))
}

// translateError converts an error of Ceph to an error of the package backends.
func translateError(err error) error {
	if err == nil {
		return nil
	}
	for _, known := range []error{backends.ErrNotFound, backends.ErrExists, backends.ErrFull, backends.ErrInUse, backends.ErrUnavailable, backends.ErrChanged, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return err
		}
	}
	switch errnoOf(err) {
	case syscall.ENOENT:
		return fmt.Errorf("rbd: %w", backends.ErrNotFound)
	case syscall.EEXIST:
		return fmt.Errorf("rbd: %w", backends.ErrExists)
	case syscall.EPERM:
		return fmt.Errorf("rbd: the Ceph user needs the rights mon 'profile rbd' and osd 'profile rbd pool=POOL': %w", err)
	case syscall.ENOSPC, syscall.EDQUOT:
		return fmt.Errorf("rbd: %w: %w", backends.ErrFull, err)
	case syscall.EBUSY, syscall.ENOTEMPTY: // the image has watchers, clones or snapshots
		return fmt.Errorf("rbd: %w: %w", backends.ErrInUse, err)
	case syscall.ETIMEDOUT, syscall.EIO, syscall.ENOTCONN, syscall.ESHUTDOWN, syscall.EAGAIN, syscall.EROFS:
		// ESHUTDOWN means that the client is blocklisted, and EROFS that another client has
		// taken the lock of the image.
		return fmt.Errorf("rbd: %w: %w", backends.ErrUnavailable, err)
	}
	return fmt.Errorf("rbd: %w", err)
}
