package operations

import (
	"context"
	"hash"
	"sync"
	"sync/atomic"

	"glimpse/proxy/images/hashing"
	"glimpse/registry/base/meter"

	"glimpse/backends"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/origin"
)

// block is a chunk, or a piece of a chunk, that the consumers process.
type block struct {
	index  int
	buf    chunk.Buffer // nil if the chunk is not kept in the cache
	data   []byte
	size   int  // length of data
	hole   bool // the chunk is known as zeros, and was not read
	last   bool // the last piece of its chunk
	digest chunk.Digest
	zero   bool
	users  atomic.Int32  // consumers that still read data
	over   chan struct{} // closed when all consumers have finished; nil if nothing waits for that
	part   *heldPart     // nil if the store accepts a stream
}

// pipeline passes the blocks of an upload to its consumers, each with a goroutine. All read the same buffers.
type pipeline struct {
	chunk     int64
	consumers []func(<-chan *block) error
	in        []chan *block
	fail      context.CancelCauseFunc // ends the reading after an error of a consumer
	limit     *hashing.Limit

	size     int64
	algo     string // of sum
	md5, sum hash.Hash
	compared hash.Hash // has the algorithm of the expected hash; may be sum
	late     bool      // md5 and sum are computed after the upload
	manifest []chunk.Segment
	pieces   hashing.ChunkDigest // digest of a chunk that is read in pieces
	inspect  *inspect.Inspector
	tables   *inspect.Tables // may be nil
	private  []byte
	zeros    []byte         // a chunk; nil before the first hole
	parts    *partSender    // nil if the store accepts a stream
	whole    atomic.Bool    // the body was read to its end
	underWay atomic.Int32   // number of blocks that consumers still use
	isJob    bool           // false if the upload of the disk in the data is the hashing job
	hashed   sync.WaitGroup // blocks that are not hashed yet

	keep struct {
		sync.Mutex // used by one goroutine at a time
		chunk.Writer
	}
}

func newPipeline(a *attempt, tables *inspect.Tables, fail context.CancelCauseFunc) *pipeline {
	p := &pipeline{
		chunk: a.s.geometry.ChunkSize, md5: hashing.NewHash("md5"), sum: hashing.NewHash(a.s.hashAlgo),
		inspect: inspect.New(), fail: fail, limit: a.s.hashLimit,
		algo: a.s.hashAlgo, late: a.hashLater, isJob: a.file == nil,
	}
	p.keep.Writer = a.keep
	p.consumers = []func(<-chan *block) error{
		p.eachHashed(func(b *block) { p.digest(b); _, _ = p.inspect.Write(b.data) }), // never fails
	}
	if p.tables = tables; tables != nil {
		p.consumers = append(p.consumers, p.eachHashed(func(b *block) { _, _ = p.tables.Write(b.data) })) // never fails
	}
	if !p.late {
		p.consumers = append(p.consumers, p.eachHashed(func(b *block) { p.sum.Write(b.data) }))
		p.consumers = append(p.consumers, p.eachHashed(func(b *block) { p.md5.Write(b.data) }))
	}
	if algo, _ := a.expected.Split(); algo == p.algo && !p.late {
		p.compared = p.sum
	} else if a.expected != "" {
		p.compared = a.expected.New()
		p.consumers = append(p.consumers, p.eachHashed(func(b *block) { p.compared.Write(b.data) }))
	}
	if a.signed != nil {
		p.consumers = append(p.consumers, p.eachHashed(func(b *block) { a.signed.Write(b.data) }))
	}
	if a.file != nil {
		p.consumers = append(p.consumers, p.each(func(b *block) error { a.file.receive(b.data, b.last); return nil }))
	}
	if w, ok := a.out.(backends.PartWriter); ok && a.st.Backend.Caps().PartSize > 0 {
		p.parts = newPartSender(p, w, a)
		p.consumers = append(p.consumers, p.parts.run)
	} else {
		p.consumers = append(p.consumers, p.each(func(b *block) error {
			defer a.meter.Begin(meter.Store).End()
			return a.writeError(writeBlock(a.out, b))
		}))
	}
	for range p.consumers {
		p.in = append(p.in, make(chan *block, ahead))
	}
	return p
}

func writeBlock(to backends.Writer, b *block) error {
	if w, ok := to.(backends.SparseWriter); ok && b.hole {
		return w.WriteHole(int64(b.size))
	}
	_, err := to.Write(b.data)
	return err
}

// digest adds the digest of a chunk to the manifest.
func (p *pipeline) digest(b *block) {
	switch {
	case !b.last || p.pieces.Started():
		if p.pieces.Add(b.data); !b.last {
			return
		}
		b.digest, b.zero = p.pieces.Finish()
	case chunk.IsZero(b.data):
		b.zero = true
	default:
		b.digest = blake3.Sum256(b.data)
	}
	p.addToManifest(b)
}

func (p *pipeline) addToManifest(b *block) {
	seg, i := b.index/chunk.SegmentChunks, b.index%chunk.SegmentChunks
	if seg == len(p.manifest) {
		p.manifest = append(p.manifest, chunk.NewSegment(chunk.SegmentChunks))
	}
	if b.zero {
		p.manifest[seg].SetZero(i)
		return
	}
	p.manifest[seg].SetDigest(i, b.digest)
}

// each returns a consumer that calls fn. After an error, it ends the reading, and still accepts blocks until then.
func (p *pipeline) each(fn func(*block) error) func(<-chan *block) error {
	return func(in <-chan *block) (err error) {
		for b := range in {
			if err == nil {
				if err = fn(b); err != nil {
					p.fail(err)
				}
			}
			p.done(b)
		}
		return err
	}
}

// eachHashed returns a consumer that needs CPU time for each block.
func (p *pipeline) eachHashed(hash func(*block)) func(<-chan *block) error {
	return p.each(func(b *block) error {
		p.limit.Run(func() { hash(b) })
		return nil
	})
}

// done marks a block as processed by one consumer. The last consumer passes the block to the cache.
func (p *pipeline) done(b *block) {
	switch b.users.Add(-1) {
	case 0:
	case 1: // the store's consumer comes last, if it needs whole parts
		p.hashed.Done()
		return
	default:
		return
	}
	if b.part != nil {
		defer b.part.inUse.Done()
	}
	if p.underWay.Add(-1) == 0 && p.isJob {
		p.limit.EndJob()
	}
	if b.over != nil {
		close(b.over)
	}
	if b.buf == nil {
		return
	}
	p.keep.Lock()
	defer p.keep.Unlock()
	p.keep.AddChunk(b.index, b.buf, len(b.data), b.digest, b.zero)
}

// end closes the channels of the consumers. whole says whether the complete body has arrived.
func (p *pipeline) end(whole bool) {
	p.whole.Store(whole)
	for _, c := range p.in {
		close(c)
	}
}

// send never blocks for ever, because consumers accept blocks even after an error.
func (p *pipeline) send(b *block) {
	if p.parts != nil {
		b.part = p.parts.reading
		b.part.inUse.Add(1)
	}
	p.hashed.Add(1)
	if p.underWay.Add(1) == 1 && p.isJob {
		p.limit.StartJob()
	}
	b.users.Store(int32(len(p.in)))
	for _, c := range p.in {
		c <- b
	}
}

func (p *pipeline) result() received {
	r := received{size: p.size, format: p.inspect.Finish(), tables: p.tables}
	count := int((p.size + p.chunk - 1) / p.chunk)
	for i, seg := range p.manifest {
		n := min(chunk.SegmentChunks, count-i*chunk.SegmentChunks)
		p.manifest[i] = seg[:n*len(chunk.Digest{})]
		r.manifest = append(r.manifest, p.manifest[i].AppendChecksum())
	}
	if p.late && p.size > 0 {
		r.late, r.key = true, origin.ManifestKey(p.manifest, p.size)
		return r
	}
	r.md5, r.key = hashing.HexSum(p.md5), chunk.ContentKey(p.algo, hashing.HexSum(p.sum), p.size, "")
	return r
}
