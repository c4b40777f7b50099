package cachestore

import (
	"context"

	"glimpse/cachestore/chunk"
)

// maxScouts limits the nodes that wait for one fetch. So a storm of many nodes sends few calls more than one of three.
const maxScouts = 3

// ReadAhead implements chunk.AheadSource. The call takes the way of a read, and ends at the first cache with the data.
func (l *Level) ReadAhead(ctx context.Context, o chunk.Object, first, count int) (a chunk.Ahead, err error) {
	s := l.store
	if s.spareStreams == nil || !s.addUser() {
		return a, nil
	}
	defer s.removeUser()
	if _, err := s.expectedDigest(ctx, o, first); err != nil { // the manifest names the chunks of zeros
		return a, err
	}
	end := min(first+min(count, chunk.AheadChunks), s.extentEnd(o, first))
	a.HasMore = s.lacksAny(o, end, s.extentEnd(o, first))
	if !s.lacksAny(o, first, end) {
		return a, nil
	}
	if l = l.fetchingLevel(o, first); l.class != classHome {
		if next, ok := l.next.(chunk.AheadSource); ok {
			return next.ReadAhead(ctx, o, first, end-first)
		}
		return chunk.Ahead{}, nil
	}
	streams, isThrottled := s.spareStreams(ctx, o)
	if isThrottled || streams <= chunk.MinWidth {
		return chunk.Ahead{IsBusy: isThrottled, IsThrottled: isThrottled}, nil
	}
	fetches, others, isBusy := l.fetchAhead(ctx, o, first, end, streams)
	defer func() {
		for _, f := range fetches {
			f.removeReader()
		}
	}()
	//mutate:false TestOnlyThreeScoutsWaitForOneFetch
	if others >= maxScouts {
		return chunk.Ahead{}, nil
	}
	for _, f := range fetches {
		if err := f.waitForEnd(ctx); err != nil {
			return chunk.Ahead{}, err
		}
		a.Took, a.Parallel = f.took, int(f.batch.parallel.Load())
	}
	a.IsBusy, a.IsShared = isBusy, others > 0
	return a, nil
}

// extentEnd returns the chunk after the extent of a chunk.
func (s *Store) extentEnd(o chunk.Object, index int) int {
	return min((s.geometry.ExtentOf(index)+1)*s.geometry.ChunksPerExtent, s.geometry.ChunkCount(o.Size))
}

func (s *Store) lacksAny(o chunk.Object, first, end int) bool {
	for first < end && s.IsResident(o, first) {
		first++
	}
	return first < end
}

// fetchAhead joins or starts the fetches of one or two chunks. It leaves room for the window of another download.
// others is the number of earlier calls for these chunks.
func (l *Level) fetchAhead(
	ctx context.Context, o chunk.Object, first, end, streams int,
) (fetches []*chunkFetch, others int, isBusy bool) {
	s := l.store
	defer l.lock()()
	b := l.newBatch(ctx, o, first)
	room := b.bufferRequest(classReadAhead)
	room.count = end - first + s.readAhead
	hasRoom := len(l.batchesLocked(o.OriginStore)) < streams && s.pool.hasRoom(room) && s.memory.mayHold(o.Key)
	for i := first; i < end && !isBusy; i++ {
		id := s.resolveID(chunkID{o.Key, i})
		if f := l.fetches[id]; f != nil && f.join(false) {
			fetches = append(fetches, f)
		} else if !s.isResidentLocked(id) {
			isBusy = !hasRoom || !b.addUnread(id)
		}
	}
	if len(b.fetches) == 0 {
		b.cancel()
	} else if started, err := l.startBatchLocked(b); err == nil {
		fetches = append(fetches, started...)
	}
	for _, f := range fetches {
		others = max(others, f.scouts)
		f.scouts++
	}
	return fetches, others, isBusy
}

// addUnread adds a chunk that the memory holds until its first read. It returns false if no buffer is free.
func (b *fetchBatch) addUnread(id chunkID) bool {
	s := b.level.store
	buf := s.pool.tryAcquire(b.bufferRequest(classReadAhead))
	if buf != nil {
		b.addChunk(id, buf, new(reservation)) // reserved when a reader joins
		s.memory.hold(b.fetches[len(b.fetches)-1].entry)
	}
	return buf != nil
}

// batchesLocked returns the running requests to a store.
func (l *Level) batchesLocked(store string) (batches []*fetchBatch) {
	for _, f := range l.fetches {
		if b := f.batch; f == b.fetches[len(b.fetches)-1] && b.object.OriginStore == store {
			batches = append(batches, b)
		}
	}
	return batches
}

// noteParallelLocked follows the start of a request to a store.
func (l *Level) noteParallelLocked(store string) {
	batches := l.batchesLocked(store)
	for _, b := range batches {
		b.parallel.Store(max(b.parallel.Load(), int32(len(batches))))
	}
}
