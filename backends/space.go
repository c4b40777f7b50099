package backends

import (
	"context"
	"errors"
)

// SpaceReporter is an additional interface of stores that tell their free space.
type SpaceReporter interface {
	// Space returns the bytes that uploads can still use, and the size of the store. The error is errors.ErrUnsupported if
	// the server names no limit. A total of 0 means the same.
	Space(ctx context.Context) (free, total int64, err error)
}

// Space calls the SpaceReporter below the decorators of s, or returns errors.ErrUnsupported.
func Space(ctx context.Context, s Store) (free, total int64, err error) {
	r, ok := As[SpaceReporter](s)
	if !ok {
		return 0, 0, errors.ErrUnsupported
	}
	return r.Space(ctx)
}
