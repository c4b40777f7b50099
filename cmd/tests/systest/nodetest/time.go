package nodetest

import (
	"context"
	"os"
	"time"
)

// Repetitions returns the number of kills in a short or long test run.
func Repetitions(short, long int) int {
	if os.Getenv("GLIMPSE_LONG") != "" {
		return long
	}
	return short
}

// Pause waits for a time, or for the end of ctx.
func Pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
