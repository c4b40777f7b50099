package chunk

import (
	"testing"
	"testing/synctest"
	"time"
)

// meanWidth sends rounds of requests to a store in which more requests than capacity share the rate.
func meanWidth(w *Width, rounds, capacity int) (mean float64) {
	for range rounds {
		requests := make([]Request, w.Limit())
		for i := range requests {
			requests[i] = w.Begin()
		}
		took := time.Second * time.Duration(max(len(requests), capacity)) / time.Duration(capacity)
		time.Sleep(took)
		for _, r := range requests {
			w.End(r, took)
		}
		mean += float64(len(requests)) / float64(rounds)
	}
	return mean
}

func TestNarrowStoreGetsFewRequestsUntilItsLimitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Width
		if mean := meanWidth(&w, 100, MinWidth); mean > MinWidth+0.5 {
			t.Errorf("%.2f requests at once", mean)
		}
		if meanWidth(&w, 15, MaxWidth); w.Limit() != MaxWidth {
			t.Errorf("%d requests at once after the end of the limit", w.Limit())
		}
	})
}
