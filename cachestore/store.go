package cachestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/evict"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
)

// Store is the chunk cache of one node: a memory tier, a disk tier, and the known digests
// of their chunks. Readers use it through its levels.
type Store struct {
	geometry     chunk.Geometry
	verifyOnce   bool
	readAhead    int
	fetchStreams int
	spareStreams func(context.Context, chunk.Object) (int, bool)
	onFetched    func(chunk.Object, int)
	onWrongChunk func(chunk.Object)
	trackFetch   func(chunk.Object) (*meter.Meter, func(error))
	fetchContext func(fetch, reader context.Context) context.Context
	ownFolder    chunk.Source // may be nil
	cluster      Cluster      // may be nil
	log          *slog.Logger
	logLimit     *rate.Limiter // for log lines that a faulty source causes

	arena       *arena
	pool        *bufferPool
	memory      *memoryTier
	disk        *writeBackQueue // nil: no disk tier
	scouts      *scouts         // nil without spareStreams
	manifests   *manifestCache
	observed    *observedDigests
	sent        *sentChunks
	recent      recentReads
	sums        *blockSums
	forms       *heapForms
	addedForms  *addedForms
	diskCopies  diskCopies
	lent        lentPages
	stats       *counters
	copyBuffers sync.Pool // of *[maxPieceBytes]byte

	waitingOpens  atomic.Int32 // clients that wait for the first byte of a fetch
	folderReaders atomic.Int32 // of objects with InOwnFolder; they share the rate of the disk

	ctx    context.Context
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	// namesMu is write-locked while an object gets a new key, and read-locked while a fetch
	// starts or its chunk enters the cache.
	namesMu  sync.RWMutex
	aliases  *aliases
	dropping map[chunk.Key]int // running calls of Drop by object

	mu      sync.Mutex
	closed  bool
	users   int           // open readers and running calls that use buffers
	drained chan struct{} // closed when the store is closed and has no users
	levels  []*Level
}

// Open returns a store with the chunks that its disk tier still has. It fails if the
// memory has fewer than MinBuffers chunks, or if the disk tier can't be opened.
func Open(ctx context.Context, c Config) (*Store, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	var tier diskTier
	if c.Disk.Size > 0 {
		c.Disk.Geometry = c.Geometry
		c.Disk.Log = cmp.Or(c.Disk.Log, c.Log)
		t, err := disk.Open(ctx, c.Disk)
		if err != nil {
			return nil, fmt.Errorf("cachestore: %w", err)
		}
		tier = diskAdapter{t}
	}
	s, err := newStore(c, tier)
	if err != nil && tier != nil {
		err = errors.Join(err, tier.Close(ctx))
	}
	return s, err
}

// newStore returns a store with the given disk tier, or without one if it is nil.
func newStore(c Config, tier diskTier) (*Store, error) {
	arena, buffers, err := newArena(int(c.Memory/c.Geometry.ChunkSize), c.Geometry.ChunkSize)
	if err != nil {
		return nil, fmt.Errorf("cachestore: %w", err)
	}
	s := &Store{
		geometry: c.Geometry, verifyOnce: c.VerifyOnce, readAhead: c.ReadAhead, fetchStreams: c.FetchStreams,
		onFetched: c.OnFetched, onWrongChunk: c.OnWrongChunk, fetchContext: c.FetchContext, trackFetch: c.TrackFetch,
		log: c.Log, logLimit: rate.NewLimiter(1, 20),
		arena: arena, manifests: newManifestCache(c.Manifests), observed: newObservedDigests(), stats: new(counters),
		diskCopies: diskCopies{running: map[chunkID]chan struct{}{}}, aliases: newAliases(), dropping: map[chunk.Key]int{}, drained: make(chan struct{}),
	}
	smallShare := max(evict.DefaultSmallShare, min(NewChunkShare, minNewChunks/float64(len(buffers))))
	if tier != nil {
		smallShare = NewChunkShare
	}
	s.memory, s.pool = newMemoryTier(buffers, smallShare)
	if s.spareStreams = c.SpareStreams; s.spareStreams != nil {
		s.scouts = &scouts{store: s, byObject: map[chunk.Object]*scout{}, widths: map[string]*chunk.Width{}}
	}
	s.ownFolder, s.sums = c.OwnFolder, newBlockSums()
	s.forms, s.addedForms, s.sent = newHeapForms(), newAddedForms(), newSentChunks()
	s.copyBuffers.New = func() any { return new([maxPieceBytes]byte) }
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	if tier != nil {
		s.disk = newWriteBackQueue(s, tier, cmp.Or(c.DiskCheckInterval, disk.CheckInterval))
	}
	return s, nil
}

// NewLevel returns a new cache level in front of next. If next is a level of this store,
// both share one fetch and one buffer for each chunk. The names "home" and "zone" decide
// how many buffers the level leaves to others; any other name counts as the client level.
func (s *Store) NewLevel(name string, next chunk.Source) *Level {
	l := &Level{store: s, name: name, next: next, class: classClient, fetches: map[chunkID]*chunkFetch{}}
	switch name {
	case "home":
		l.class = classHome
	case "zone":
		l.class = classZone
	}
	if inner, ok := next.(*Level); ok && inner.store == s {
		l.inner = inner
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.levels = append(s.levels, l)
	return l
}

// Remote is the source of the extents that other nodes own. Its functions are called with
// locks held: they must neither block nor call the store.
type Remote struct {
	chunk.Source
	// Owns reports whether this node owns an extent at the inner level.
	Owns func(o chunk.Object, extent int) bool
	// KeepOnDisk reports whether an extent from Source is also written to disk. If not, its
	// chunks stay in memory until they are evicted. nil: all extents are written.
	KeepOnDisk func(o chunk.Object, extent int) bool
	// OnRead is called once for each extent that a response to a client reaches, before
	// KeepOnDisk. It may be nil.
	OnRead func(o chunk.Object, extent int)
	// Storms writes an object to disk while several clients read all of it, however far apart they are.
	Storms bool
}

// NewLevelWithRemote returns a new level in front of inner, a level of this store. Inner
// fetches the extents that this node owns; all others come from remote.
func (s *Store) NewLevelWithRemote(name string, inner *Level, remote Remote) *Level {
	l := s.NewLevel(name, inner)
	l.next, l.owns, l.keepOnDisk, l.onRead = remote.Source, remote.Owns, remote.KeepOnDisk, remote.OnRead
	if remote.Storms {
		l.whole = &wholeReaders{byKey: map[chunk.Key]int{}}
	}
	return l
}

// Close ends all fetches and waits, writes the remaining dirty chunks to disk, and marks
// the disk tier clean. Open bodies fail at their next byte. Close waits until they are
// closed, because it then unmaps the buffers. All waits end with ctx.
func (s *Store) Close(ctx context.Context) error {
	s.mu.Lock()
	wasClosed := s.closed
	s.closed = true
	if !wasClosed && s.users == 0 {
		close(s.drained)
	}
	s.mu.Unlock()
	if wasClosed {
		return nil
	}
	s.cancel(errClosed)
	s.pool.close()
	s.wg.Wait()
	defer s.manifests.segments.Close()
	var errs []error
	if s.disk != nil {
		errs = append(errs, s.disk.close(ctx))
	}
	if err := pause.Until(ctx, s.drained); err != nil {
		return errors.Join(append(errs, fmt.Errorf("cachestore: some responses are still open: %w", err))...)
	}
	if s.disk != nil && !s.disk.releaseAbandoned() {
		return errors.Join(errs...) // the buffers stay mapped
	}
	if n := s.pool.size() - s.pool.availableCount(); n > 0 {
		errs = append(errs, fmt.Errorf("cachestore: uploads have not released %d buffers", n))
	} else {
		errs = append(errs, s.arena.close())
	}
	return errors.Join(errs...)
}

// addUser keeps the buffers mapped until removeUser. It returns false if the store is
// closing.
func (s *Store) addUser() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.users++
	return true
}

func (s *Store) removeUser() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.closed && s.users == 0 {
		close(s.drained)
	}
}

// startTask runs fn in a goroutine with the store's context. It returns false if the store
// is closing.
func (s *Store) startTask(fn func(context.Context)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.wg.Go(func() { fn(s.ctx) })
	return true
}

func (s *Store) forEachLevel(fn func(*Level)) {
	s.mu.Lock()
	levels := s.levels
	s.mu.Unlock()
	for _, l := range levels {
		fn(l)
	}
}

func (s *Store) usesDisk(o chunk.Object) bool { return s.disk != nil && !o.MemoryOnly }

// isExpectedDigest compares the digest of a fetched chunk with the known one: from the
// manifest, or else from an earlier fetch. Without either, it compares with the digest
// that the source claims, if any.
func (s *Store) isExpectedDigest(f *chunkFetch, d, claimed chunk.Digest) bool {
	//mutate:false TestChunksAreVerifiedIfManifestsAreNotCached
	if f.expected.IsKnown() {
		return d == f.expected
	}
	if want, known := s.knownDigest(s.currentID(chunk.Object{Key: f.id.key}, f.id.index)); known {
		return d == want
	}
	return claimed == chunk.Digest{} || d == claimed
}

// removeDisputed removes a chunk and its observed digest, after several fetches have
// returned another digest. Any of the copies may be the wrong one.
func (s *Store) removeDisputed(id chunkID) {
	id = s.currentID(chunk.Object{Key: id.key}, id.index)
	s.observed.forget(id)
	s.sent.forget(id.key)
	s.memory.remove(id)
	if s.disk != nil {
		s.disk.tier.RemoveCorrupt(id.key, id.index)
	}
}
