package transport

import (
	"context"
	"encoding/json"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// maxAheadCalls limits the calls that wait for the origin in one node.
const maxAheadCalls = 256

// ReadAhead makes an owner cache a range; see chunk.AheadSource. It does not wait for a slot of the owner.
func (p *Client) ReadAhead(
	ctx context.Context, at placement.Node, q cluster.Request, off, n int64,
) (chunk.Ahead, error) {
	decode := func(b []byte) (a chunk.Ahead, err error) {
		err = json.Unmarshal(b, &a)
		return a, err
	}
	return p.callFor(ctx, at, callAhead.path, Message{Request: q, Off: off, N: n}, decode)
}

// HandleReadAhead sets the handler for Client.ReadAhead. The range is valid.
func (s *Server) HandleReadAhead(h func(ctx context.Context, q cluster.Request, off, n int64) (chunk.Ahead, error)) {
	check := func(m Message) error { return m.ValidateRange(s.cfg.Geometry) }
	s.handleCall(callAhead, check, func(ctx context.Context, m Message) ([]byte, error) {
		return encodeAnswer(h(ctx, m.Request, m.Off, m.N))
	})
}
