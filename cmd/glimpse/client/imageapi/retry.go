package imageapi

import (
	"context"
	"time"

	"glimpse/registry/base/pause"
)

// Retry repeats an idempotent request twice while the service does not answer.
func Retry(ctx context.Context, do func() error) error {
	for delay := 500 * time.Millisecond; ; delay *= 2 {
		err := do()
		if CodeOf(err) != Unreachable || delay > time.Second || pause.For(ctx, delay) != nil {
			return err
		}
	}
}
