package origintest

import (
	"context"
	"errors"
	"io"

	"glimpse/cachestore/chunk"
)

// HealthyPeer is another node that finds these bytes at each location. It implements origin.Peers.
type HealthyPeer []byte

// Readers returns only this node.
func (HealthyPeer) Readers(chunk.Object, int, int) []string { return []string{"healthy"} }

// ReadThrough returns the range in one piece.
func (p HealthyPeer) ReadThrough(_ context.Context, _ string, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	return &onePiece{chunk.Piece{Off: off, Len: n, Data: p[off:][:n]}}, nil
}

// StatThrough fails.
func (HealthyPeer) StatThrough(_ context.Context, _ string, o chunk.Object) (chunk.Object, error) {
	return o, errors.ErrUnsupported
}

type onePiece struct{ unread chunk.Piece }

func (s *onePiece) Next() (p chunk.Piece, err error) {
	if p, s.unread = s.unread, p; p.Len == 0 {
		err = io.EOF
	}
	return p, err
}

func (*onePiece) Close() error { return nil }
