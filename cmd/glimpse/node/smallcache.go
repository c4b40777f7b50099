package node

import (
	"slices"
	"time"

	"glimpse/cachestore"
	"glimpse/proxy/reports/history"
)

const (
	refetchWindow, refetchStep = time.Hour, time.Minute
	// Each full cache fetches some old images again. A problem begins at half of the cache, or at manyRefetches bytes.
	manyRefetches = 32 << 30
)

// refetchSample has the size of the cache, and bytes since the start.
type refetchSample struct {
	at                             time.Time
	size, sent, evicted, refetched int64
}

func newRefetchSample(st cachestore.Stats, chunkSize int64) refetchSample {
	s := refetchSample{
		at: time.Now(), size: max(st.DiskLimit, int64(st.Buffers)*chunkSize), refetched: st.Refetched,
		sent: st.SentMemory + st.SentDisk + st.SentPeer + st.SentOrigin, evicted: st.EvictedDisk + st.BytesNotOnDisk,
	}
	if st.DiskLimit == 0 {
		s.evicted = st.EvictedMemory
	}
	return s
}

// refetchWatch alone decides whether the cache is too small, so the status, its advice and the alert agree.
type refetchWatch struct {
	samples    []refetchSample // the oldest first
	last       refetchSample
	isTooSmall bool
}

func (w *refetchWatch) add(now refetchSample) (isTooSmall bool) {
	if len(w.samples) == 0 {
		w.samples = []refetchSample{{at: now.at, size: now.size}}
	}
	w.samples = slices.DeleteFunc(w.samples, func(s refetchSample) bool {
		return now.at.Sub(s.at) > refetchWindow || now.size > s.size+s.size/10 // an enlarged cache begins anew
	})
	if len(w.samples) == 0 || now.at.Sub(w.samples[len(w.samples)-1].at) >= refetchStep {
		w.samples = append(w.samples, now)
	}
	w.last = now
	first := w.samples[0]
	again := min(now.refetched-first.refetched, now.evicted-first.evicted) // a cache that evicts nothing has space
	limit := max(min(now.size/2, manyRefetches), (now.sent-first.sent)/4)
	if w.isTooSmall { // a problem that comes and goes would never fire its alert
		limit /= 2
	}
	w.isTooSmall = again >= limit
	return w.isTooSmall
}

// checkCacheSize leaves a full or failing disk to its own problem, because a larger cache.disk.size would not help.
func (n *Node) checkCacheSize() {
	s, st := &n.cacheSpace, n.cache.Stats()
	again := st.Refetched - s.refetches.last.refetched
	now := newRefetchSample(st, n.settings.Geometry.ChunkSize)
	if s.current().full || st.DiskFailing {
		s.refetches.samples = []refetchSample{now}
	}
	s.tooSmall.Store(s.refetches.add(now))
	if s.tooSmall.Load() && again > 0 {
		n.activity.History.AddToPeriod(history.Period{SmallCache: again})
	}
}
