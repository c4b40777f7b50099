package backends

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"glimpse/registry/base/pause"
)

// ErrSlowDown is the answer of a healthy server that wants fewer requests: S3's SlowDown, 429, or Swift's 498.
// It is also ErrUnavailable.
var ErrSlowDown = fmt.Errorf("%w: the server asks for fewer requests", ErrUnavailable)

// DefaultTimeout applies to a store without the key timeout.
const DefaultTimeout = 30 * time.Second

// The pause after ErrSlowDown is about as long as all earlier pauses together, within these limits.
const minSlowDownPause, maxSlowDownPause = 500 * time.Millisecond, 4 * time.Second

type slowDownKey struct{}

// OnSlowDown lets a caller tell a pause from silence: report is called each second while a call obeys ErrSlowDown.
// A read also calls report while it waits in a Fallback.
func OnSlowDown(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, slowDownKey{}, report)
}

func reportSlowDown(ctx context.Context) {
	if report, ok := ctx.Value(slowDownKey{}).(func()); ok {
		report()
	}
}

// slowDown spaces the repetitions of one call.
type slowDown struct{ began time.Time }

// wait follows an ErrSlowDown. It returns false if the next request would come after the patience, or after ctx.
func (s *slowDown) wait(ctx context.Context, answer error, patience time.Duration) bool {
	if s.began.IsZero() {
		s.began = time.Now()
	}
	waited, requested := time.Since(s.began), RetryDelay(answer)
	if waited+requested >= patience {
		return false
	}
	step := min(max(waited, minSlowDownPause), maxSlowDownPause)
	left := min(max(requested, step/2)+rand.N(step/2), patience-waited)
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= left {
		return false
	}
	for ; left > 0; left -= time.Second {
		reportSlowDown(ctx)
		if pause.For(ctx, min(left, time.Second)) != nil {
			return false
		}
	}
	return true
}
