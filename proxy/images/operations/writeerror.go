package operations

import (
	"context"
	"errors"
	"fmt"

	"glimpse/backends"
	"glimpse/registry/image"
)

// writeError returns the API error for an error of the store, and tells the watch of the store.
func (a *attempt) writeError(err error) error {
	if err != nil && a.writesItself() {
		a.st.Writes.Note(err, a.u.Announced)
	}
	return writeError(err)
}

// writeError returns the API error for an error of a store.
func writeError(err error) error {
	switch {
	case err == nil:
		return nil
	case image.KindOf(err) == image.Gone, image.KindOf(err) == image.Invalid: // the refusal of a node in another zone
		return err
	case errors.Is(err, backends.ErrFull):
		return image.Wrap(image.TooLarge, err, "The store is full.")
	case errors.Is(err, backends.ErrExists):
		return image.Wrap(image.Conflict, err, "The store has data for this image already.")
	case errors.Is(err, backends.ErrUnavailable): // the timeouts of a driver look like those of a context
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return image.Wrap(image.Invalid, err, "The upload was cancelled.")
	}
	return image.Wrap(image.Unavailable, fmt.Errorf("%w: %w", errWrite, err), "The store refused the data.")
}

var errWrite = errors.New("origin write")

// IsWriteError reports whether the target of an upload or a copy has failed.
func IsWriteError(err error) bool { return errors.Is(err, errWrite) || IsStoreFull(err) }

// IsStoreFull reports whether a write has failed because its store has no room, and not because of a limit for one upload.
func IsStoreFull(err error) bool { return backends.RefusalOf(err) == backends.RefusalFull }
