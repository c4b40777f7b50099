package holdback

import (
	"context"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

const (
	// Size is the end of a file that waits for the check. At one byte per trickleInterval, it lasts for 18 hours.
	Size            = 64 << 10
	trickleInterval = time.Second
	// headerPatience is the time for which a range within the end waits before its response begins. Until then, a failed
	// check becomes the status of the response.
	headerPatience = 5 * time.Second
	// restartTime is the time after wrong data in which clients, who may have some, must download from the start.
	restartTime = time.Hour
)

// ErrRestart refuses the rest of a download.
var ErrRestart = image.Errorf(image.Conflict,
	"Some data of this image was wrong. Download the image again from its start.")

// OpenFunc returns n bytes from off.
type OpenFunc func(ctx context.Context, off, n int64) (chunk.Body, error)

// Check is the comparison of a file with its hash. Its functions return when their context ends.
type Check struct {
	// Allow waits until the download may pass pos, and returns the offset up to which it may run. nil: it runs freely.
	Allow func(ctx context.Context, pos int64) (int64, error)
	// Wait returns nil when the hash agrees, and the bytes that this node has sent belong to the hashed file.
	Wait func(ctx context.Context) error
}

// Gate guards one response that contains the end of a file.
type Gate struct {
	size        int64
	isContinued bool
	rejected    func() time.Time
}

// NewGate returns the gate for the bytes from off to size, or ErrRestart. rejected returns the last time at which any
// node has found wrong data of the image.
func NewGate(off, size int64, rejected func() time.Time) (Gate, error) {
	g := Gate{size: size, isContinued: off > 0, rejected: rejected}
	return g, g.refuseRest()
}

func (g Gate) refuseRest() error {
	//mutate:false TestRestIsRefusedAfterWrongHash
	if g.isContinued && time.Since(g.rejected()) < restartTime {
		return ErrRestart
	}
	return nil
}

// Hold takes over a body that begins at off. The body can be one of several parts of the response.
func (g Gate) Hold(ctx context.Context, from chunk.Body, off int64, c Check) (chunk.Body, error) {
	b := &body{from: from, gate: g, check: c, pos: off, allowed: off}
	b.ctx, b.cancel = context.WithCancel(ctx)
	if off < g.size-Size {
		return b, nil
	}
	if err := b.awaitAnswer(headerPatience); err != nil {
		_ = b.Close() // nothing was read
		return nil, err
	}
	return b, nil
}

// ask waits until the bytes from pos on may follow, and returns their end.
func (g Gate) ask(ctx context.Context, c Check, pos int64) (int64, error) {
	switch held := g.size - Size; {
	case pos < held && c.Allow == nil:
		return held, nil
	case pos < held:
		allowed, err := c.Allow(ctx, pos)
		return min(allowed, held), err
	}
	//mutate:replace TestEndFollowsOnlyAfterCheck c.Wait(ctx) => ctx.Err()
	if err := c.Wait(ctx); err != nil {
		return 0, err
	}
	return g.size, g.refuseRest()
}
