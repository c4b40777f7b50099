package upstream

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/holdback"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
)

// The caches can have a part of a file that the reader must read again from its start, for example after a restart.
// A client that got this part at once would then wait in silence, and give up. So a download stays near the reader.

// paceInterval is the longest time between two questions of a download that is ahead of the reader.
const paceInterval = 200 * time.Millisecond

// pacedBody is a download that follows the reader until the last thing that the download needs has arrived. Its gate
// calls allow.
type pacedBody struct {
	chunk.Body
	file         File
	pos, allowed int64
	hasEnd       bool // of the image; only such a download needs the digests

	ctx       context.Context // ends with the pacing
	end       context.CancelCauseFunc
	fetchLast func() // starts the fetch that ends ctx
	fetching  sync.WaitGroup
}

// OpenOrRefuse is Open for a request that the caller can forward instead. Also a range without the end of the image
// fails before its first byte if it needs a copy for which no node has space. Such a range does not follow the reader:
// other nodes may have all of it, while the reader works for another client.
func (f File) OpenOrRefuse(ctx context.Context, off, n int64) (chunk.Body, error) {
	body, err := f.Open(ctx, off, n)
	if err != nil || n == 0 || off+n == f.record.Size {
		return body, err
	}
	return f.pace(ctx, body, off, off+n)
}

// openPaced is open for a download with the end of the image.
func (f File) openPaced(ctx context.Context, gate holdback.Gate, off, n int64) (chunk.Body, error) {
	body, err := f.open(ctx, off, n)
	if err == nil && n > holdback.Size {
		body, err = f.pace(ctx, body, off, f.record.Size)
	}
	if b, ok := body.(*pacedBody); ok && b.allowed < f.record.Size {
		return gate.Hold(ctx, b, off, holdback.Check{Allow: b.allow})
	}
	return body, err
}

// pace takes over the body of a download from off to end. It fails if the rest of the download needs a copy that no
// node can make, so that the request can still be forwarded.
func (f File) pace(ctx context.Context, body chunk.Body, off, end int64) (chunk.Body, error) {
	last, at, isMissing := f.lastMissing(off, end)
	// The fetch of the last byte delays a range that comes without a copy. With space, this node can make a copy later.
	hasEnd := end == f.record.Size
	if !isMissing || !hasEnd && !f.downloads.folder.lacksSpace(ctx, f.record.Size) {
		return body, nil
	}
	b := &pacedBody{Body: body, file: f, hasEnd: hasEnd}
	b.ctx, b.end = context.WithCancelCause(ctx)
	b.fetchLast = sync.OnceFunc(func() {
		if b.ctx.Err() != nil {
			return
		}
		b.fetching.Go(func() {
			first, err := f.downloads.cached.cache.Open(b.ctx, last, at, 1)
			if err == nil {
				first.Close()
			}
			b.end(err)
		})
	})
	b.wait()
	if err := context.Cause(b.ctx); errors.Is(err, chunk.ErrUnavailable) {
		b.Close()
		return nil, origin.UserError(err)
	}
	b.allowed = max(b.allowed, off+1) // the header of the response goes out with the first byte
	return b, nil
}

// lastMissing returns the last byte that a download from off to end needs and that this node lacks. After a cluster has
// read the whole file, missing chunks say nothing, because other nodes usually have them.
func (f File) lastMissing(off, end int64) (o chunk.Object, at int64, isMissing bool) {
	g, data := f.downloads.cfg.Geometry, f.objectForRange(off, end-off)
	o = f.record.object(digestsPart, g)
	wasRead := f.downloads.cached.cache.IsResident(o, 0)
	if !wasRead && end == data.Size {
		return o, 0, true
	}
	for i := g.ChunkIndex(end - 1); (f.downloads.cfg.Peers == nil || !wasRead) && i > g.ChunkIndex(off); i-- {
		if !f.downloads.cached.cache.IsResident(data, i) {
			return data, g.ChunkOffset(i), true
		}
	}
	return o, 0, false
}

// allow implements holdback.Check.Allow.
func (b *pacedBody) allow(_ context.Context, pos int64) (int64, error) {
	b.pos = pos
	b.wait()
	return b.allowed, nil
}

// Close ends a waiting call.
func (b *pacedBody) Close() error {
	b.end(nil)
	b.fetchLast() // no later call starts the fetch
	b.fetching.Wait()
	return b.Body.Close()
}

// wait returns when further bytes are allowed. If no reader tells its progress, all are.
func (b *pacedBody) wait() {
	if b.pos < b.allowed {
		return
	}
	d, began := b.file.downloads, time.Now()
	backoff := pause.Backoff{First: time.Millisecond, Max: paceInterval}
	for heard := began; b.pos >= b.allowed; {
		if b.allowed = b.askReader(); b.allowed > 0 {
			heard = time.Now()
		}
		// The fetch also replaces a reader that has lost the upstream service.
		if b.allowed <= 0 || time.Since(began) > d.cfg.stallInterval {
			b.fetchLast()
			d.images.ifKnown(b.file.record.ID, func(m *imageState) { clear(m.readers) })
		}
		if b.pos >= b.allowed && (backoff.Wait(b.ctx) != nil || time.Since(heard) > d.cfg.checkTimeout) {
			b.allowed = math.MaxInt64
		}
	}
}

// askReader returns the result of progress on the reader, or 0. The question for the reader of the digests elects one,
// and an early election could choose the node that has just failed to read the data. So that question comes second.
func (b *pacedBody) askReader() int64 {
	if allowed := b.askReaderOf(b.file.Key()); allowed > 0 || !b.hasEnd {
		return allowed
	}
	return b.askReaderOf(b.file.record.object(digestsPart, b.file.downloads.cfg.Geometry).Key)
}

func (b *pacedBody) askReaderOf(key chunk.Key) int64 {
	ctx, cancel := context.WithTimeout(b.ctx, lookupTimeout)
	defer cancel()
	d := b.file.downloads
	q := question{Kind: askProgress, Image: b.file.record.ID, Key: key}
	node, err := d.readers.findReader(ctx, q)
	if err != nil {
		return 0
	}
	answer, err := d.nodes.ask(ctx, node, q)
	if err != nil || len(answer) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(answer))
}

// progress returns the number of bytes that the copy of a file will probably have in a second; nil without a copy.
func (cs *Copies) progress(imageID string, key chunk.Key) (answer []byte) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.ofImageLocked(imageID) {
		c.mu.Lock()
		if answer == nil && c.err == nil && c.record.hasKey(key) && (c.available > 0 || !c.began.IsZero()) {
			rate := c.available / max(1, int64(time.Since(c.began).Seconds()))
			answer = binary.BigEndian.AppendUint64(nil, uint64(c.available+max(pieceSize, rate)))
		}
		c.mu.Unlock()
	}
	return answer
}
