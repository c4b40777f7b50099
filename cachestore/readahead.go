package cachestore

import "time"

// readAheadWindow holds the fetches of the chunks after a reader's position. The reader has
// joined them, which reserves their chunks; but nothing is pinned. If a chunk is evicted
// before the reader arrives, the reader finds it on disk or fetches it again.
type readAheadWindow struct {
	reader    *reader
	fetches   map[int]*chunkFetch // by chunk index
	nextIndex int                 // all chunks below are cached or requested

	plan      *plan // of the chunks behind the window; may be nil
	planBegan time.Time
	planFirst int // the reader's chunk at that time
	planned   int // the plan was updated at all chunks below
}

// lastIndex returns the last chunk of the reader's range.
func (w *readAheadWindow) lastIndex() int {
	return w.reader.store.geometry.ChunkIndex(w.reader.end - 1)
}

// batchSize returns the number of chunks for one stream that begins at index. The read-ahead
// is divided among the streams of the reader.
func (w *readAheadWindow) batchSize(index int) int {
	n := max(1, w.reader.store.readAhead/w.reader.store.fetchStreams)
	return min(n, w.lastIndex()-index+1)
}

// addFetches adds fetches that the reader has joined.
func (w *readAheadWindow) addFetches(fetches []*chunkFetch) {
	for _, f := range fetches {
		if w.fetches == nil {
			w.fetches = map[int]*chunkFetch{}
		}
		i := f.id.index
		if w.fetches[i] != nil {
			f.removeReader()
			continue
		}
		w.fetches[i] = f
		w.nextIndex = max(w.nextIndex, i+1)
	}
}

// takeFetch removes and returns the fetch of a chunk. It returns nil if there is none.
func (w *readAheadWindow) takeFetch(index int) *chunkFetch {
	f := w.fetches[index]
	delete(w.fetches, index)
	return f
}

// extend starts fetches of missing chunks after index. It stops at the configured read-ahead,
// at the reader's limit of streams, and when no buffer or reservation is free.
func (w *readAheadWindow) extend(index int) {
	if w.reader.sumsForPass(index+1) != nil {
		return
	}
	defer w.planAhead(index)
	end := min(w.lastIndex(), index+w.reader.store.readAhead)
	for i := max(index+1, w.nextIndex); i <= end; {
		if w.activeStreams() >= w.reader.store.fetchStreams {
			return
		}
		if w.fetches[i] != nil || w.reader.store.IsResident(w.reader.object, i) {
			i++
			w.nextIndex = i
			continue
		}
		if w.reader.sumsForPass(i) != nil {
			return
		}
		w.reader.reportRead(i)
		fetches := w.reader.level.prefetch(w.reader.ctx, w.reader.object, i, min(w.batchSize(i), end-i+1))
		if len(fetches) == 0 {
			return
		}
		w.addFetches(fetches)
		i = w.nextIndex
	}
}

// activeStreams returns the number of running batches that this reader has joined.
func (w *readAheadWindow) activeStreams() int {
	batches := map[*fetchBatch]bool{}
	if f := w.reader.current.fetch; f != nil && !f.isDone() {
		batches[f.batch] = true
	}
	for _, f := range w.fetches {
		if !f.isDone() {
			batches[f.batch] = true
		}
	}
	return len(batches)
}

func (w *readAheadWindow) release() {
	if w.plan != nil {
		w.reader.store.scouts.removePlan(w.plan)
	}
	for i, f := range w.fetches {
		f.removeReader()
		delete(w.fetches, i)
	}
}
