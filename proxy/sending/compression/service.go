package compression

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/tally"
	"glimpse/registry/base/pause"

	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	// plainShare is the reciprocal of the part of each chunk that is never compressed; see the package comment.
	plainShare = 256
	// maxWorkers limits the jobs that compress at the same time. Each needs about 20 MiB.
	maxWorkers = 8
	// defaultPatience is many times the time that the compression of a chunk takes.
	defaultPatience = 5 * time.Second
	// jobTimeout ends a job if its chunk does not arrive.
	jobTimeout = time.Minute
	// maxObjects limits the verdicts, the checkpoints and the splits.
	maxObjects = 4096
)

// Cache is the cache of this node; see package cachestore.
type Cache interface {
	OpenResident(ctx context.Context, o chunk.Object, off, n int64, mayJoinFetch func(index int) bool) (chunk.Stream, error)
	IsResident(o chunk.Object, index int) bool
	Digest(o chunk.Object, index int) (_ chunk.Digest, known bool)
	HasForm(o chunk.Object, index, kind int) bool
	HasLostForm(o chunk.Object, index, kind int) bool
	HasSpaceForForm() bool
	OpenForm(ctx context.Context, o chunk.Object, index, kind int) (_ chunk.Form, ok bool)
	AddForm(ctx context.Context, o chunk.Object, index, kind int, source chunk.Digest, data []byte) error
}

// Config configures a Service.
type Config struct {
	Settings
	Cache    Cache
	Geometry chunk.Geometry
	// Patience limits the wait of a download for a form. Shrinks waits a fiftieth of it for data. 0: 5 s.
	Patience time.Duration
	// Downloads returns the number of running downloads, also of uncompressed ones.
	Downloads func() int
	// Tally counts the downloads. It has the Reasons.
	Tally *tally.Tally
}

// Service compresses the chunks of a node.
type Service struct {
	Settings
	cache     Cache
	geometry  chunk.Geometry
	patience  time.Duration
	downloads func() int
	tally     *tally.Tally

	zeros       map[*codec]func() ([]byte, error) // the form of a full chunk of zeros
	workers     chan *worker                      // that are free
	verdicts    *lru.Cache[chunk.Key, verdict]
	checkpoints *lru.Cache[checkpointID, *checkpoint]
	splits      *lru.Cache[jobID, split]

	saved, compressed atomic.Int64
	queued            atomic.Int64 // jobs that have a worker or wait for one

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu      sync.Mutex
	jobs    map[jobID]*job
	costs   map[*codec]cost
	backlog []backlogEntry // the first one is in work
}

// worker has the memory for one job at a time.
type worker struct {
	encoders   map[*codec]encoder
	data, form []byte
}

type jobID struct {
	key   chunk.Key
	index int
	codec *codec
}

// job makes the form of a chunk.
type job struct {
	done chan struct{} // closed when err is set
	err  error
}

// New returns a Service, which the caller closes before the cache.
func New(c Config) (*Service, error) {
	s := &Service{
		Settings: c.Settings, cache: c.Cache, geometry: c.Geometry, patience: cmp.Or(c.Patience, defaultPatience),
		zeros: map[*codec]func() ([]byte, error){}, jobs: map[jobID]*job{}, costs: map[*codec]cost{},
		downloads: c.Downloads, tally: c.Tally,
		workers: make(chan *worker, min(max(1, runtime.GOMAXPROCS(0)-1), maxWorkers)), // one processor stays free for requests
	}
	var err error
	if s.verdicts, err = lru.New[chunk.Key, verdict](maxObjects); err != nil {
		return nil, err
	}
	if s.checkpoints, err = lru.New[checkpointID, *checkpoint](maxObjects); err != nil {
		return nil, err
	}
	if s.splits, err = lru.New[jobID, split](maxObjects); err != nil {
		return nil, err
	}
	for _, name := range c.Codings {
		if codecs[Coding(name)] == nil {
			return nil, fmt.Errorf("compression: unknown coding %q", name)
		}
	}
	for _, codec := range codecs { // most nodes never need them
		s.zeros[codec] = sync.OnceValues(func() ([]byte, error) {
			return new(worker).encode(codec, nil, make([]byte, c.Geometry.ChunkSize-s.plainBytes()))
		})
	}
	for range cap(s.workers) {
		s.workers <- new(worker)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Close ends the jobs and waits for them.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.tasks.Wait()
}

// Stats are counts of bytes since the start.
type Stats struct {
	Saved      int64 // that clients did not have to receive
	Compressed int64 // of the chunks that jobs have compressed
}

// Stats returns the counts. They are 0 for a nil Service.
func (s *Service) Stats() Stats {
	if s == nil {
		return Stats{}
	}
	return Stats{s.saved.Load(), s.compressed.Load()}
}

// plainBytes returns the length of the part at the start of each chunk that its form does not have.
func (s *Service) plainBytes() int64 { return s.geometry.ChunkSize / plainShare }

// hasConstantForm reports whether a chunk is known to be a full chunk of zeros.
func (s *Service) hasConstantForm(o chunk.Object, index int) bool {
	d, known := s.cache.Digest(o, index)
	return known && d == chunk.Digest{} && s.geometry.ChunkLen(index, o.Size) == s.geometry.ChunkSize
}

// constantForm is a form that needs no cache.
type constantForm struct{ *bytes.Reader }

func (constantForm) Close() error { return nil }

func (s *Service) openForm(ctx context.Context, o chunk.Object, index int, c *codec) (chunk.Form, bool) {
	if s.hasConstantForm(o, index) {
		form, err := s.zeros[c]()
		return constantForm{bytes.NewReader(form)}, err == nil
	}
	return s.cache.OpenForm(ctx, o, index, c.kind)
}

// needsJob reports whether a form is missing, and the cache has not just lost it.
func (s *Service) needsJob(o chunk.Object, index int, c *codec) bool {
	return !s.hasConstantForm(o, index) && !s.cache.HasForm(o, index, c.kind) && !s.cache.HasLostForm(o, index, c.kind)
}

// awaitChunk waits until a chunk that is being fetched has arrived, and has passed its check.
func (s *Service) awaitChunk(ctx context.Context, o chunk.Object, index int) error {
	if s.cache.IsResident(o, index) {
		return nil
	}
	return s.readCached(ctx, o, s.geometry.ChunkOffset(index)+s.geometry.ChunkLen(index, o.Size)-1, make([]byte, 1))
}

// awaitJob waits until a job has made a form, or has failed.
func (s *Service) awaitJob(ctx context.Context, o chunk.Object, index int, c *codec) {
	for range 2 { // the first job may have looked for the chunk before its fetch began
		j := s.startJob(o, index, c)
		if pause.Until(ctx, j.done) != nil {
			return
		}
		if !errors.Is(j.err, chunk.ErrNotResident) {
			return
		}
	}
}

// startJob returns the running job for a form, or starts one. The job continues if its clients leave.
func (s *Service) startJob(o chunk.Object, index int, c *codec) *job {
	id := jobID{o.Key, index, c}
	s.mu.Lock()
	defer s.mu.Unlock()
	//mutate:false TestEachChunkIsCompressedOnce
	if j := s.jobs[id]; j != nil {
		return j
	}
	j := &job{done: make(chan struct{}), err: s.ctx.Err()}
	if j.err != nil {
		close(j.done)
		return j
	}
	s.jobs[id] = j
	s.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, jobTimeout)
		defer cancel()
		j.err = s.makeForm(ctx, o, index, c)
		s.mu.Lock()
		delete(s.jobs, id)
		s.mu.Unlock()
		close(j.done)
	})
	return j
}

func (s *Service) makeForm(ctx context.Context, o chunk.Object, index int, c *codec) error {
	n := s.geometry.ChunkLen(index, o.Size)
	// A slow image store must not occupy a worker.
	if err := s.awaitChunk(ctx, o, index); err != nil || n <= s.plainBytes() || !s.needsJob(o, index, c) {
		return err
	}
	s.queued.Add(1)
	defer s.queued.Add(-1)
	var w *worker
	select {
	case w = <-s.workers:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { s.workers <- w }()
	if w.data == nil {
		w.data = make([]byte, s.geometry.ChunkSize)
	}
	data := w.data[:n]
	if err := s.readCached(ctx, o, s.geometry.ChunkOffset(index), data); err != nil {
		return err
	}
	return s.compress(ctx, w, o, index, c, data)
}

// compress adds the form of a chunk to the cache. The blocks after the probe refer to no earlier ones.
func (s *Service) compress(ctx context.Context, w *worker, o chunk.Object, index int, c *codec, data []byte) error {
	began, source := time.Now(), digestOf(data)
	probeEnd := min(s.probeBytes(), int64(len(data)))
	form, err := w.encode(c, w.form[:0], data[s.plainBytes():probeEnd])
	head := len(form)
	if err == nil && probeEnd < int64(len(data)) {
		form, err = w.encode(c, form, data[probeEnd:])
	}
	if err != nil {
		return err
	}
	w.form = form
	s.compressed.Add(int64(len(data)))
	s.recordCost(c, time.Since(began), len(data), len(form))
	if n := len(data) - int(s.plainBytes()); len(form) > n-n/32 { // not worth its space in the cache
		form = nil
	}
	s.splits.Add(jobID{o.Key, index, c}, split{head, xxhash.Sum64(form)})
	return s.cache.AddForm(ctx, o, index, c.kind, source, form)
}

func digestOf(data []byte) chunk.Digest {
	if chunk.IsZero(data) {
		return chunk.Digest{}
	}
	var h blake3.Hasher
	_, _ = h.Write(data) // never fails
	return h.Sum256()
}

// encode appends the blocks for data to b.
func (w *worker) encode(c *codec, b, data []byte) (_ []byte, err error) {
	if w.encoders == nil {
		w.encoders = map[*codec]encoder{}
	}
	e := w.encoders[c]
	if e == nil {
		if e, err = c.newEncoder(); err != nil {
			return nil, err
		}
		w.encoders[c] = e
	}
	return e(b, data)
}

// readCached fills b with data of one chunk that the cache has or is fetching. For other data, the error is
// chunk.ErrNotResident. Only a read of the chunk's end waits for the check of the chunk.
func (s *Service) readCached(ctx context.Context, o chunk.Object, off int64, b []byte) error {
	index := s.geometry.ChunkIndex(off)
	end := s.geometry.ChunkOffset(index) + s.geometry.ChunkLen(index, o.Size)
	stream, err := s.cache.OpenResident(ctx, o, off, end-off, func(int) bool { return true })
	if err != nil {
		return err
	}
	defer stream.Close()
	for len(b) > 0 {
		p, err := stream.Next()
		if err != nil {
			return chunk.MaskEOF(err)
		}
		n := min(p.Len, int64(len(b)))
		clear(b[copy(b, p.Data):n])
		b = b[n:]
	}
	return nil
}
