package imageapi

import (
	"context"
	"time"

	"glimpse/registry/base/pause"
)

// Retry repeats an idempotent request twice while the service does not answer.
func Retry(ctx context.Context, do func() error) error {
	backoff := pause.Backoff{First: 500 * time.Millisecond, Max: time.Second}
	for retries := 0; ; retries++ {
		err := do()
		if CodeOf(err) != Unreachable || retries == 2 || backoff.Wait(ctx) != nil {
			return err
		}
	}
}
