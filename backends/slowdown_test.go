package backends_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
)

func TestSlowDownIsObeyedUntilTimeout(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		answer                  error
		lasts, earliest, latest time.Duration
		maxCalls                int
	}{
		"short":             {backends.ErrSlowDown, s, s, 2 * s, 6},
		"nearly too long":   {backends.ErrSlowDown, 59 * s, 59 * s, 60 * s, 40},
		"too long":          {backends.ErrSlowDown, time.Hour, 60 * s, 60 * s, 40},
		"Retry-After":       {backends.NewBusyError(40*s, backends.ErrSlowDown), s, 40 * s, 41 * s, 2},
		"later than that":   {backends.NewBusyError(61*s, backends.ErrSlowDown), s, 0, 0, 1},
		"any other failure": {backends.ErrUnavailable, s, 0, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, calls := time.Now(), 0
			_, err := backends.Retries{Patience: time.Minute}.Call(t.Context(), func() (any, error) {
				if calls++; time.Since(began) < c.lasts {
					return nil, c.answer
				}
				return nil, nil
			})
			took := time.Since(began)
			if took < c.earliest || took > c.latest || calls > c.maxCalls ||
				errors.Is(err, c.answer) != (took < c.lasts) {
				t.Errorf("%s: %v after %s and %d calls", name, err, took, calls)
			}
		})
	}
}
