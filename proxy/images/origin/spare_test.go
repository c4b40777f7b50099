package origin

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

func TestSpareStreamsFollowTheStore(t *testing.T) {
	for want, change := range map[int]func(*Store){
		chunk.MaxWidth: func(*Store) {},
		12:             func(st *Store) { st.Limits.Streams = 16 },
		folderStreams:  func(st *Store) { st.Traits.Folder = true },
		0:              func(st *Store) { st.Traits.Anonymous = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore(t, true)
			change(s.r.Store)
			if got, isThrottled := s.bench.Reader.SpareStreams(t.Context(), s.r.Object); got != want || isThrottled {
				t.Errorf("%d streams instead of %d, throttled: %t", got, want, isThrottled)
			}
		})
	}
}

func TestNoStreamIsSpareDuringSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began, done := newLateStore(t, true), time.Now(), make(chan error)
		s.fault = func(int64) error {
			if time.Since(began) < 5*time.Second {
				return backends.ErrSlowDown
			}
			return nil
		}
		go func() {
			stream, err := s.bench.Reader.OpenRange(t.Context(), s.r.Object, 0, 64)
			if err == nil {
				err = stream.Close()
			}
			done <- err
		}()
		for _, want := range []bool{true, false} {
			time.Sleep(2 * time.Second)
			if got, is := s.bench.Reader.SpareStreams(t.Context(), s.r.Object); is != want || (got == 0) != want {
				t.Errorf("after %v: %d streams, throttled: %t", time.Since(began), got, is)
			}
			time.Sleep(time.Minute)
		}
		testkit.Must(t, <-done)
	})
}
