package routing

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

const (
	maxQueuedUploads = 256
	// The uploading node announces an upload before it publishes the chunks that it
	// kept, and a database replica may show the record late.
	uploadAttempts   = 3
	uploadRetryDelay = time.Second
)

// UploadFetcherConfig configures an UploadFetcher.
type UploadFetcherConfig struct {
	Router *Router
	// FindObject looks up the image's data in this node's own registry. The result has a chunk.BackgroundPurpose.
	FindObject func(ctx context.Context, imageID string) (chunk.Object, error)
	// IsResident says whether this node has a chunk.
	IsResident func(o chunk.Object, index int) bool
	// Source is a cache level over Router.ToUploader.
	Source   chunk.Source
	Rate     *rate.Limiter // bytes per second, with a burst of at least one chunk; nil: unlimited
	MaxBytes int64         // bytes fetched of one image; 0: unlimited
	Log      *slog.Logger
}

// UploadFetcher copies new uploads to their home owners in the background, before a
// client asks for them. An announcement of an upload is only a hint: the fetcher
// finds the data and the uploading node by itself. Announcements may get lost, and
// the owners then fetch the data on demand.
type UploadFetcher struct {
	cfg   UploadFetcherConfig
	queue chan string // image ids

	fetchedBytes, missedChunks, droppedUploads atomic.Int64
}

// UploadFetcherStats counts since the start of the node.
type UploadFetcherStats struct {
	Bytes          int64 // fetched
	MissedChunks   int64 // chunks that the uploading node no longer had, or could not send
	DroppedUploads int64 // announcements that found the queue full
}

// NewUploadFetcher returns a fetcher. Run does the work.
func NewUploadFetcher(c UploadFetcherConfig) *UploadFetcher {
	if c.Rate == nil {
		c.Rate = rate.NewLimiter(rate.Inf, 0)
	}
	return &UploadFetcher{cfg: c, queue: make(chan string, maxQueuedUploads)}
}

// Stats returns the current counters.
func (f *UploadFetcher) Stats() UploadFetcherStats {
	return UploadFetcherStats{f.fetchedBytes.Load(), f.missedChunks.Load(), f.droppedUploads.Load()}
}

// Add queues an image that another node announced. It never waits: if the queue is
// full, the announcement is dropped and counted.
func (f *UploadFetcher) Add(imageID string) {
	select {
	case f.queue <- imageID:
	default:
		f.droppedUploads.Add(1)
	}
}

// Run fetches one upload after another until ctx ends. Several goroutines may run
// it, so that a small upload does not wait for a large one. They share the rate.
func (f *UploadFetcher) Run(ctx context.Context) {
	for {
		select {
		case id := <-f.queue:
			f.fetchUpload(ctx, id)
		case <-ctx.Done():
			return
		}
	}
}

// fetchUpload fetches the chunks that this node is the home owner of.
func (f *UploadFetcher) fetchUpload(ctx context.Context, imageID string) {
	r := f.cfg.Router
	if r.cfg.Members.Self().Role != placement.Member {
		return
	}
	o, err := f.findObject(ctx, imageID)
	if err != nil {
		f.cfg.Log.Debug("an announced upload is not in the registry", "image", imageID, "error", err)
		return
	}
	g := r.cfg.Geometry
	if o.MemoryOnly || len(r.uploaderNode(ctx, o)) == 0 {
		return // not worth the disk space, or the uploading node is this one or has left
	}
	fetched, owns, attempts := int64(0), false, uploadAttempts
	for i := range g.ChunkCount(o.Size) {
		if ctx.Err() != nil || f.cfg.MaxBytes > 0 && fetched >= f.cfg.MaxBytes {
			return
		}
		if i%g.ChunksPerExtent == 0 {
			owns = r.OwnsHome(o, g.ExtentOf(i))
		}
		//mutate:true TestNewUploadIsCopiedToItsOwners
		if !owns || f.cfg.IsResident(o, i) {
			continue
		}
		if err := f.cfg.Rate.WaitN(ctx, int(g.ChunkLen(i, o.Size))); err != nil {
			return
		}
		n, err := f.fetchChunk(ctx, o, i)
		for err != nil && fetched == 0 && attempts > 1 && pause.For(ctx, uploadRetryDelay) == nil {
			attempts--
			n, err = f.fetchChunk(ctx, o, i)
		}
		fetched += n
		f.fetchedBytes.Add(n)
		if err != nil {
			f.missedChunks.Add(1)
		}
		if errors.Is(err, cluster.ErrUnreachable) {
			return
		}
	}
}

func (f *UploadFetcher) findObject(ctx context.Context, imageID string) (o chunk.Object, err error) {
	for range uploadAttempts {
		if o, err = f.cfg.FindObject(ctx, imageID); err == nil || pause.For(ctx, uploadRetryDelay) != nil {
			break
		}
	}
	return o, err
}

// fetchChunk reads a chunk into the cache and returns the number of bytes.
func (f *UploadFetcher) fetchChunk(ctx context.Context, o chunk.Object, index int) (n int64, err error) {
	g := f.cfg.Router.cfg.Geometry
	st, err := f.cfg.Source.OpenRange(ctx, o, g.ChunkOffset(index), g.ChunkLen(index, o.Size))
	if err != nil {
		return 0, err
	}
	defer st.Close()
	for {
		p, err := st.Next()
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		if err != nil {
			return n, err
		}
		n += int64(len(p.Data))
	}
}
