package routing

import (
	"context"
	"errors"
	"io"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// RelayFrom lets this node pass data on. It must be called before the first read, with the level that reads from ToZone.
func (r *Router) RelayFrom(client Level) { r.client = client }

// serveAsRelay returns a chunk that this node has, or is receiving with the fetch that the owner has named. That fetch has its
// buffer, and has arrived at the owner before the requesting one. A relay waits for nothing else.
func (r *Router) serveAsRelay(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	level := r.client
	if q.Owner == cluster.HomeOwner {
		level = r.zone
	}
	if level == nil {
		return nil, cluster.ErrNotResident
	}
	s := &followedStream{}
	st, err := level.OpenResident(ctx, q.Object, off, n, func(index int) bool {
		s.fetch = r.addFollower(q.Follow, index)
		//mutate:true TestRelayWaitsOnlyForNamedFetch
		return s.fetch != nil
	})
	if err != nil {
		return nil, err
	}
	s.Stream = st
	return s, nil
}

// addFollower returns a fetch if it still receives the chunk, or nil.
func (r *Router) addFollower(id uint64, index int) *chainFetch {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.chainFetches[id]
	if f == nil || r.cfg.Geometry.ChunkIndex(f.pos.Load()) > index {
		return nil
	}
	f.followed = true
	return f
}

// followedStream is the answer of a relay. The relay's own faults only send the follower back to the owner.
type followedStream struct {
	chunk.Stream
	fetch *chainFetch // nil: the chunk is cached
}

func (s *followedStream) Next() (chunk.Piece, error) {
	p, err := s.Stream.Next()
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return p, err
	//mutate:true TestChainSurvivesFaultOfRelay/stops
	case s.fetch != nil && s.fetch.failed.Load():
		return p, err
	// The follower may have wrong bytes of an earlier node. It fetches the chunk again, and does not blame this node.
	//mutate:false TestWrongChunkBlamesOnlyItsSender
	case errors.Is(err, chunk.ErrCorrupt):
		return p, chunk.ErrCorrected
	}
	return p, cluster.ErrNotResident
}
