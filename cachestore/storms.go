package cachestore

import (
	"context"
	"sync"

	"glimpse/cachestore/chunk"
)

// In a storm, all nodes need the same extent at the same time. Its owner's link is then full, while the owners of the next
// extents are idle. So a node with several readers of a whole object copies the next extents to its disk at the same time.
const (
	// stormReaders make a storm. The disk keeps the extents of so many readers in any case; see Remote.KeepOnDisk.
	stormReaders = 2
	// maxExtentsAhead limits the extents after the first reader, and the chunks that all storms fetch at once.
	maxExtentsAhead = 7
	// All storms together use at most these parts of the disk and of the buffers. A full disk would evict more before its use.
	stormDiskShare, stormBufferShare = 16, 8
)

// storms are the objects that clients of a level read whole.
type storms struct {
	fetching chan struct{} // has a value for each running fetch

	mu     sync.Mutex
	byKey  map[chunk.Key]*storm
	active int // with extents ahead
}

// storm is guarded by storms.mu.
type storm struct {
	readers int
	next    int           // the first extent that nobody copies or reads yet
	ended   chan struct{} // nil until the first copy; closed with the last reader
}

func newStorms(buffers int) *storms {
	return &storms{fetching: make(chan struct{}, min(max(1, buffers/stormBufferShare), maxExtentsAhead)), byKey: map[chunk.Key]*storm{}}
}

// copyAhead starts the copies of the extents after the one that the reader has reached.
func (r *reader) copyAhead(extent int) {
	s, all, o := r.store, r.level.storms, r.object
	//mutate:replace TestStormCopiesOnlyDataThatItNeedsAndCanKeep r.end-r.start != o.Size => false
	//mutate:replace TestStormCopiesOnlyDataThatItNeedsAndCanKeep !s.usesDisk(o) => s.disk == nil
	if all == nil || r.end-r.start != o.Size || !s.usesDisk(o) {
		return
	}
	g, space := s.geometry, s.disk.tier.Stats()
	room := int(space.Limit / stormDiskShare / g.ChunkOffset(g.ChunksPerExtent))
	if space.Degraded {
		room = 0
	}
	first, end, ended := all.advance(r, extent, room)
	for e := first; e < min(end, g.ExtentOf(g.ChunkCount(o.Size)-1)+1); e++ {
		if !r.level.owns(o, e) {
			//mutate:delete TestStormReadsFromSeveralOwnersAtOnce
			s.startTask(func(ctx context.Context) { r.level.copyExtent(ctx, o, e, ended) })
		}
	}
}

// advance notes the place of a reader, and returns the extents that need a copy now. room is the limit for all storms.
func (all *storms) advance(r *reader, extent, room int) (first, end int, ended <-chan struct{}) {
	all.mu.Lock()
	defer all.mu.Unlock()
	st := all.byKey[r.object.Key]
	if st == nil {
		st = &storm{}
		all.byKey[r.object.Key] = st
	}
	if !r.inStorm {
		r.inStorm = true
		st.readers++
	}
	st.next = max(st.next, extent+1)
	//mutate:false TestStormCopiesOnlyDataThatItNeedsAndCanKeep
	if st.readers < stormReaders {
		return 0, 0, nil
	}
	if st.ended == nil {
		st.ended = make(chan struct{})
		all.active++
	}
	first = st.next
	st.next = max(first, extent+1+min(maxExtentsAhead, room/all.active))
	return first, st.next, st.ended
}

// has reports whether the object is in a storm. all may be nil.
func (all *storms) has(key chunk.Key) bool {
	if all == nil {
		return false
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	st := all.byKey[key]
	//mutate:false TestStormReadsFromSeveralOwnersAtOnce
	return st != nil && st.ended != nil
}

func (r *reader) leaveStorm() {
	if !r.inStorm {
		return
	}
	all := r.level.storms
	all.mu.Lock()
	defer all.mu.Unlock()
	st := all.byKey[r.object.Key]
	if st.readers--; st.readers > 0 {
		return
	}
	delete(all.byKey, r.object.Key)
	if st.ended != nil {
		//mutate:delete TestCopiesEndWithTheirStorm
		close(st.ended)
		all.active--
	}
}

// copyExtent ends at the first error. A reader then fetches the chunk itself, and gets the error if it lasts.
func (l *Level) copyExtent(ctx context.Context, o chunk.Object, extent int, ended <-chan struct{}) {
	s, g := l.store, l.store.geometry
	for i := extent * g.ChunksPerExtent; i < min((extent+1)*g.ChunksPerExtent, g.ChunkCount(o.Size)); i++ {
		if s.IsResident(o, i) {
			continue
		}
		select {
		case l.storms.fetching <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := errNotStarted
		select {
		case <-ended:
		default:
			// Without the disk, the copies would evict the chunks that readers need first.
			//mutate:true cluster/routing.TestCopiesAheadEndAtFullDisk
			if !s.disk.tier.Stats().Degraded {
				err = l.FetchFrom(ctx, o, i, nil)
			}
		}
		<-l.storms.fetching
		if err != nil {
			return
		}
	}
}
