package origin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
)

// maxWrongChunks are remembered, each one only for its next attempts.
const maxWrongChunks = 1000

// Reader reads the data at locations: ranges for the cache, and whole objects for copies and checks. It implements
// chunk.Source.
type Reader struct {
	resolver  *Resolver
	health    *Health
	stores    *Stores
	geometry  chunk.Geometry
	nodeID    string
	isNear    func(*Store) bool
	onMissing func(imageID string, locationID int64) // may be nil

	wrongChunks    *lru.Cache[storedChunk, time.Time]
	transferWidths sync.Map // by the ids of stores
	buffers        Buffers  // see SetBuffers
	peers          Peers    // nil: see Parts.SetPeers
}

// OpenRange reads a part of an object from its store. It refuses an object with another key than it computes itself.
// If a manifest proves the chunks, another location continues when one fails.
func (rd *Reader) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	m, r, err := rd.resolver.find(ctx, o)
	if err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		return nil, unresolved(err)
	}
	return rd.openStream(ctx, m, r, o, off, n, false)
}

func (rd *Reader) openStream(
	ctx context.Context, m image.Image, r Resolved, o chunk.Object, off, n int64, forPeer bool,
) (chunk.Stream, error) {
	if n < 0 {
		n = o.Size - off
	}
	if off < 0 || n < 0 || off+n > o.Size {
		return nil, chunk.ErrRange
	}
	ctx, cancel := context.WithCancel(ctx)
	f := rd.newFailover(ctx, m, r, o, off, n, forPeer)
	reader, err := f.open(off, n)
	if err != nil {
		cancel()
		if r.Store.Recorded { // the next home candidate may have the credentials
			err = unresolved(err)
		}
		return nil, err
	}
	return &stream{reader: reader, failover: f, cancel: cancel, geometry: rd.geometry, off: off, left: n}, nil
}

// unresolved marks errors that another node may not have: its registry answers, or it has the store or the folder.
func unresolved(err error) error {
	if errors.Is(err, chunk.ErrChanged) || errors.Is(err, chunk.ErrNotFound) || errors.Is(err, ErrBadData) {
		return err
	}
	return fmt.Errorf("%w: %w", chunk.ErrUnresolved, err)
}
