package rebalancing

import (
	"context"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// copier copies chunks from other nodes into the cache of this node.
type copier struct {
	config Config
	bytes  atomic.Int64 // received
}

// copyChunk copies a chunk that another node has, unless this node has it already. It returns
// the received bytes, and whether it sent a request. It keeps the limits of the service that works with
// ctx.
func (c *copier) copyChunk(ctx context.Context, from placement.Node, kind cluster.OwnerKind, o chunk.Object, index int) (received int64, requested bool, err error) {
	if !c.config.Cache.IsResident(o, index) {
		if err := pause.ForRequest(ctx); err != nil {
			return 0, false, err
		}
	}
	src := &peerSource{copier: c, node: from, owner: kind}
	err = c.config.Cache.FetchFrom(ctx, o, index, src)
	received = src.received.Load()
	c.bytes.Add(received)
	//mutate:delete TestTransferRateLimitIsKept
	_ = pause.ForBytes(ctx, received) // it fails only if ctx ends, which the caller notices
	return received, src.opened.Load(), err
}

// peerSource reads the resident chunks of another node.
type peerSource struct {
	copier   *copier
	node     placement.Node
	owner    cluster.OwnerKind
	opened   atomic.Bool
	received atomic.Int64
}

func (s *peerSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	s.opened.Store(true)
	//mutate:replace TestEvictedChunksAreNotReadFromOrigin true => false
	q := cluster.Request{Object: o, Geometry: s.copier.config.Geometry, Owner: s.owner, ResidentOnly: true, From: s.copier.config.Members.Self().ID}
	st, err := s.copier.config.Peers.OpenRange(ctx, s.node, q, off, n)
	if err != nil {
		return nil, err
	}
	return &countedStream{st, s}, nil
}

type countedStream struct {
	chunk.Stream
	source *peerSource
}

// LastSender returns the node that sends the stream.
func (s *countedStream) LastSender() chunk.Sender {
	return chunk.Sender{ID: s.source.node.ID, Name: s.source.node.Name}
}

func (s *countedStream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *countedStream) NextInto(buf []byte) (chunk.Piece, error) {
	p, err := chunk.NextInto(s.Stream, buf)
	if err == nil {
		s.source.received.Add(int64(len(p.Data)))
	}
	return p, err
}
