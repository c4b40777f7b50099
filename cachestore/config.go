package cachestore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/meter"
)

// Manifests provides the chunk digests of objects.
type Manifests interface {
	// Segment returns the digests of the seg-th group of chunk.SegmentChunks chunks of an
	// object with count chunks. It returns nil without an error only if the object has no
	// manifest. The error is chunk.ErrCorrupt if the manifest is damaged or lost.
	// Calls for different segments run concurrently.
	Segment(ctx context.Context, key chunk.Key, seg, count int) (chunk.Segment, error)
}

// Config configures a Store.
type Config struct {
	Geometry     chunk.Geometry // zero: chunk.DefaultGeometry
	Memory       int64          // bytes of chunk buffers; at least MinBuffers chunks
	Disk         disk.Config    // Size 0: no disk tier
	VerifyOnce   bool           // verify a chunk on disk only at its first use, then send it with sendfile
	ReadAhead    int            // chunks that a sequential reader requests in advance
	FetchStreams int            // concurrent fetches for one sequential reader; at least 1
	Manifests    Manifests      // may be nil
	// OwnFolder reads the objects with InOwnFolder past the levels (ownfolder.go). nil: the levels fetch all chunks.
	OwnFolder chunk.Source
	// DiskCheckInterval lets simulations of weeks check the disk less often. 0: disk.CheckInterval.
	DiskCheckInterval time.Duration
	// SpareStreams returns the number of requests to the origin of an object up to which this node reads ahead for
	// others (scout.go). isThrottled: the origin asks for fewer requests. nil: only the window of a reader reads ahead.
	SpareStreams func(ctx context.Context, o chunk.Object) (streams int, isThrottled bool)
	// OnFetched is called for each chunk that was fetched, verified and cached. It must not
	// block, and may be nil.
	OnFetched func(o chunk.Object, index int)
	// OnWrongChunk is called when an image store has sent a wrong chunk. It must not block, and
	// may be nil.
	OnWrongChunk func(o chunk.Object)
	// TrackFetch is called when a read from the origin begins. end gets the first error. Neither must block. May be nil.
	TrackFetch func(o chunk.Object) (m *meter.Meter, end func(error))
	// FetchContext returns the context of a fetch with values of the context of the reader that
	// starts it, such as its trace. It must not use the cancellation of the reader, because other
	// readers join the fetch. It is called under locks, so it must not block. nil: a fetch has no
	// values.
	FetchContext func(fetch, reader context.Context) context.Context
	Log          *slog.Logger // nil: no log
}

// MinBuffers is the smallest number of chunk buffers: one reserved for the home level, one
// for the zone level, one for a fetch of the client level, and one that waits for the disk.
const MinBuffers = 4

// minChunkSize is the size of a memory page, because buffers begin at page boundaries.
const minChunkSize = 4 << 10

func (c Config) withDefaults() Config {
	if c.Geometry == (chunk.Geometry{}) {
		c.Geometry = chunk.DefaultGeometry
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.ReadAhead = max(c.ReadAhead, 0)
	c.FetchStreams = max(c.FetchStreams, 1)
	return c
}

func (c Config) validate() error {
	g := c.Geometry
	if g.ChunkSize < minChunkSize || g.ChunkSize&(g.ChunkSize-1) != 0 || g.ChunksPerExtent < 1 {
		return fmt.Errorf("cachestore: chunks of %d bytes, %d in an extent: the chunk size must be a power of two of at least %d bytes, and an extent must have a chunk", g.ChunkSize, g.ChunksPerExtent, minChunkSize)
	}
	if c.Memory/g.ChunkSize < MinBuffers {
		return fmt.Errorf("cachestore: %d bytes of cache memory are too few: at least %d chunks of %d bytes (%d) are needed", c.Memory, MinBuffers, g.ChunkSize, MinBuffers*g.ChunkSize)
	}
	return nil
}
