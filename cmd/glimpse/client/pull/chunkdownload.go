package pull

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/blake3"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"

	"golang.org/x/sync/errgroup"
)

// maxChunksPerRequest is the usual number of chunks in an extent, so that each request goes to one owner in a cluster.
// Small downloads use smaller requests, so that every connection has work from the start.
const maxChunksPerRequest = 16

func chunksPerRequest(wanted, streams int) int {
	n := maxChunksPerRequest
	for n > 1 && n*2*streams > wanted {
		n /= 2
	}
	return n
}

// chunkDownload downloads an image with a manifest, or a disk, over parallel connections.
type chunkDownload struct {
	Config
	scheduler *scheduler
	nodes     *nodePool
	part      *partFile
	bufs      sync.Pool
	// fetch downloads the chunks of a task from a node. Errors are the fault of the node, except for fatalError.
	fetch func(ctx context.Context, n *node, t *task, to int) error

	headsMu sync.Mutex
	heads   map[int][]byte // see keepHead

	fetched atomic.Int64
	corrupt atomic.Int64
	failed  atomic.Int64
}

// downloadChunks fetches the missing chunks. Unless the manifest proves the hash of the image, it also computes it.
func (c Config) downloadChunks(ctx context.Context, p *partFile) (r Report, err error) {
	want, kept, err := p.findMissing(ctx, c.Manifest, c.Progress)
	if err != nil {
		return r, err
	}
	wanted := countTrue(want)
	d := c.newChunkDownload(p, want, wanted)
	d.fetch = d.fetchTask
	d.bufs.New = func() any { b := make([]byte, c.Manifest.ChunkSize); return &b }
	g, gctx := errgroup.WithContext(ctx)
	d.startWorkers(gctx, g, wanted)
	hashAlgo, proved := imageapi.NewVerifier(c.Image).Algo, c.manifestSuffices()
	if !proved {
		g.Go(func() (err error) {
			hashAlgo, err = d.hashFile(gctx)
			return err
		})
	}
	err = g.Wait()
	r = d.report(kept)
	r.HashAlgo, r.HashProved = hashAlgo, proved
	if err != nil {
		if errors.Is(err, imageapi.ErrHashMismatch) {
			p.discard() // every chunk matches the manifest, but the manifest is not that of the image
		}
		return r, err
	}
	return r, p.commit()
}

func countTrue(list []bool) (n int) {
	for _, b := range list {
		if b {
			n++
		}
	}
	return n
}

// newChunkDownload returns a download of the wanted chunks. The caller sets fetch.
func (c Config) newChunkDownload(p *partFile, want []bool, wanted int) *chunkDownload {
	return &chunkDownload{
		heads: map[int][]byte{}, Config: c, part: p, nodes: newNodePool(c.Session, c.Nodes, c.MaxNodes),
		scheduler: newScheduler(want, chunksPerRequest(wanted, max(c.Streams, 1))),
	}
}

// startWorkers starts the connections. They end after the last chunk, or with an error.
func (d *chunkDownload) startWorkers(ctx context.Context, g *errgroup.Group, wanted int) {
	running, stop := context.WithCancel(ctx)
	start := func(n int) {
		for range n {
			g.Go(func() error {
				defer stop()
				return d.runWorker(ctx)
			})
		}
	}
	limit := min(max(d.Streams, 1), max(wanted, 1))
	first := min(limit, max(1, len(d.nodes.preferredNodes(d.nodes.nodes))))
	start(first)
	if first < limit {
		g.Go(func() error {
			if d.awaitSlowConnections(running, first) {
				start(limit - first)
			}
			return nil
		})
	}
}

func (d *chunkDownload) report(kept int64) Report {
	return Report{Size: d.Size(), Fetched: d.fetched.Load(), Reused: kept, Corrupt: int(d.corrupt.Load()), FailedTransfers: int(d.failed.Load()), Nodes: len(d.nodes.deliveringNodes())}
}

func (d *chunkDownload) runWorker(ctx context.Context) error {
	for {
		t, avoid, err := d.scheduler.nextTask(ctx)
		if t == nil {
			return err
		}
		err = d.runTask(ctx, t, avoid)
		d.scheduler.releaseTask(t)
		if err != nil {
			return err
		}
	}
}

// runTask runs a task with one node. It returns an error only if other nodes can't help.
func (d *chunkDownload) runTask(ctx context.Context, t *task, avoid avoidList) error {
	n, err := d.nodes.acquireWithin(ctx, d.GiveUpTimeout-d.scheduler.idleTime(), avoid)
	if err != nil {
		return err
	}
	transfer, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	to := d.scheduler.assignNode(t, n, cancel)
	err = d.fetch(transfer, n, t, to)
	var f *fatalError
	switch {
	case ctx.Err() == nil && errors.Is(context.Cause(transfer), errOvertaken):
		d.nodes.release(n)
	case ctx.Err() != nil:
		d.nodes.release(n)
		return context.Cause(ctx)
	case errors.As(err, &f):
		d.nodes.release(n)
		return f.error
	case imageapi.IsReplaced(err):
		d.nodes.release(n)
		return err
	case err != nil:
		d.nodes.releaseFailed(n, err)
		d.failed.Add(1)
		if d.scheduler.idleTime() > d.GiveUpTimeout {
			return err
		}
		d.reportRetry(err)
	default:
		d.nodes.release(n)
	}
	return nil
}

var errNoData = imageapi.Errorf(imageapi.Unreachable, "no node sends the data of the image")

// fatalError is an error that would also occur with another node.
type fatalError struct{ error }

// fetchTask is fetch for an image with a manifest.
func (d *chunkDownload) fetchTask(ctx context.Context, n *node, t *task, to int) error {
	m := d.Manifest
	begin, _ := m.ChunkRange(t.from)
	last, length := m.ChunkRange(to - 1)
	head := d.takeHead(t.from)
	begin += int64(len(head))
	body, err := d.Session.OpenRange(ctx, n.URL, d.Image.ID, begin, last+length-begin, m.Size, d.StallTimeout)
	if err != nil {
		d.keepHead(t.from, head)
		return err
	}
	defer body.Close()
	from := io.MultiReader(bytes.NewReader(head), body)
	buf := d.bufs.Get().(*[]byte)
	defer d.bufs.Put(buf)
	var h blake3.Hasher
	for i := t.from; d.scheduler.isWanted(t, i); i++ {
		_, length := m.ChunkRange(i)
		b, share := (*buf)[:length], float64(length-int64(len(head)))/float64(m.ChunkSize)
		head = nil // belongs to the first chunk
		digest, received, err := readChunk(from, b, &h)
		if err != nil {
			d.keepHead(i, bytes.Clone(b[:received]))
			return imageapi.Wrap(imageapi.Unreachable, err, "the transfer from "+n.URL+" failed")
		}
		//mutate:false TestChunkDownloadSucceedsWithOneGoodNode
		if digest != m.Digests[i] {
			if err := d.rejectChunk(t, i, n); err != nil {
				return err
			}
			continue
		}
		if err := d.part.writeSparse(b, int64(i)*m.ChunkSize); err != nil {
			return &fatalError{err}
		}
		d.finishChunk(n, t, i, length, share)
	}
	return nil
}

// keepHead keeps the first bytes of a chunk whose transfer has failed. So also short connections make progress.
func (d *chunkDownload) keepHead(chunk int, head []byte) {
	d.headsMu.Lock()
	defer d.headsMu.Unlock()
	if len(head) > len(d.heads[chunk]) {
		d.heads[chunk] = head
	}
}

// takeHead returns the result of keepHead once, because the bytes may be wrong.
func (d *chunkDownload) takeHead(chunk int) []byte {
	d.headsMu.Lock()
	defer d.headsMu.Unlock()
	defer delete(d.heads, chunk)
	return d.heads[chunk]
}

// finishChunk counts a correct chunk that the part file has. For share, see scheduler.finishChunk.
func (d *chunkDownload) finishChunk(n *node, t *task, i int, length int64, share float64) {
	d.nodes.markDelivered(n)
	if d.scheduler.finishChunk(t, i, share) {
		d.fetched.Add(length)
		d.Progress(length)
	}
	d.part.countWritten(length)
}

// rejectChunk schedules a corrupt chunk again. It returns an error if all nodes have sent corrupt copies.
func (d *chunkDownload) rejectChunk(t *task, i int, n *node) error {
	d.corrupt.Add(1)
	if copies := d.scheduler.rejectChunk(t, i, n); copies > max(3, len(d.Nodes)) {
		return &fatalError{imageapi.Errorf(imageapi.WrongData, "chunk %d is corrupt in all of %d copies", i, copies)}
	}
	return nil
}

// hashedPiece is the number of bytes that are hashed while they are in the cache of the processor.
const hashedPiece = 256 << 10

// readChunk fills b and returns its digest, or the number of bytes that it has received before an error.
func readChunk(from io.Reader, b []byte, h *blake3.Hasher) (_ imageapi.Digest, received int, err error) {
	h.Reset()
	for received < len(b) {
		piece := b[received:min(len(b), received+hashedPiece)]
		n, err := io.ReadFull(from, piece)
		received += n
		if err != nil {
			return imageapi.Digest{}, received, err
		}
		_, _ = h.Write(piece) // never fails
	}
	return h.Sum256(), received, nil
}

// A download begins with one connection to each nearby node. More help only if the rate of a connection is limited.
// Otherwise they cost CPU time: the processor then finds less data in its cache.
const (
	// firstMeasurement is the time over which the rate of the first connections is measured.
	firstMeasurement = 100 * time.Millisecond
	// measureInterval is the time of later measurements. It is longer, because a sync of the file also delays data.
	measureInterval = 2 * time.Second
	// fastConnection is a rate in bytes per second. Connections with this rate get no help.
	fastConnection = 100 << 20
)

// areSlow reports whether connections are slow that have received n bytes together.
func areSlow(connections int, n int64, took time.Duration) bool {
	return float64(n) < float64(connections)*fastConnection*took.Seconds()
}

// awaitSlowConnections waits until the connections are slow. It returns false if ctx ends before.
func (d *chunkDownload) awaitSlowConnections(ctx context.Context, connections int) bool {
	last, fetched := time.Now(), d.fetched.Load()
	for wait := firstMeasurement; pause.For(ctx, wait) == nil; wait = measureInterval {
		now, n := time.Now(), d.fetched.Load()
		if areSlow(connections, n-fetched, now.Sub(last)) {
			return true
		}
		last, fetched = now, n
	}
	return false
}

// hashFile compares the hash of the file with the image's record. It reads each chunk when the chunk is done.
func (d *chunkDownload) hashFile(ctx context.Context) (string, error) {
	verifier := imageapi.NewVerifier(d.Image)
	if !verifier.HasHash() {
		return "", nil
	}
	m := d.Manifest
	buf, zeros := make([]byte, m.ChunkSize), make([]byte, m.ChunkSize)
	for i := range m.Digests {
		if err := d.scheduler.awaitChunk(ctx, i); err != nil {
			return "", err
		}
		off, n := m.ChunkRange(i)
		b := zeros[:n] // findMissing has cleared these chunks in the file
		if !m.IsZero(i) {
			b = buf[:n]
			if _, err := d.part.file.ReadAt(b, off); err != nil {
				return "", err
			}
		}
		_, _ = verifier.Write(b)
	}
	return verifier.Finish()
}
