package operations

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// hangingCancel is a full store whose writers time out in Cancel.
type hangingCancel struct{ backends.Store }

func (s hangingCancel) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return hangingCancelWriter{w}, err
}

type hangingCancelWriter struct{ backends.Writer }

func (hangingCancelWriter) Write([]byte) (int, error) { return 0, backends.ErrFull }

func (hangingCancelWriter) Cancel() error {
	time.Sleep(2 * cleanupTime)
	return backends.ErrUnavailable
}

func TestImageIsQueuedAfterCancelHasTimedOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *settings) { c.Stores[0].Backend = hangingCancel{c.Stores[0].Backend} })
		m := b.queued(nil)
		if _, err := b.upload(m, bytes.NewReader(make([]byte, 100)), 100); image.KindOf(err) != image.TooLarge {
			t.Errorf("got %v", err)
		}
		m, err := b.reg.Get(t.Context(), m.ID)
		testkit.Must(t, err)
		mayHaveData, err := b.reg.MayHaveData(t.Context(), m.ID)
		testkit.Must(t, err)
		if m.Status != image.Queued || !mayHaveData {
			t.Errorf("the image is %s; the reaper looks for data: %v", m.Status, mayHaveData)
		}
	})
}
