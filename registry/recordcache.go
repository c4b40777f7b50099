package registry

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"glimpse/registry/base/lossy"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

const (
	// readTimeout limits a read, which continues when its callers have left.
	readTimeout = 10 * time.Second
	// outageWait is how long Get waits for a failing database if there is an outdated record.
	outageWait = 500 * time.Millisecond
	// maxCacheBytes limits the memory of all records. One usually takes usualRecordBytes, and sometimes megabytes.
	maxCacheBytes    = 64 << 20
	usualRecordBytes = 2 << 10
)

// RecordCacheConfig configures a RecordCache.
type RecordCacheConfig struct {
	MaxStaleness time.Duration // lease of a record; 0: every Get reads the database
	OutageGrace  time.Duration // how long outdated records are returned while the database does not answer
	// OnStale is called for each outdated record, with its age, also by several goroutines. It may be nil.
	OnStale func(id string, age time.Duration)
	Cluster *Cluster     // nil: there are no other nodes
	Saved   SavedRecords // further outdated records; may be nil
	Log     *slog.Logger // logs the start and end of an outage; nil: no log
}

// RecordCache caches the records of active and deactivated images, and nothing else. A record is valid for
// MaxStaleness from the start of its read (its lease). A write invalidates it on all nodes before it returns; see
// Cluster.
type RecordCache struct {
	inner       Images
	config      RecordCacheConfig
	outage      outageLog
	readCtx     context.Context // for reads, which outlive their first caller
	cancelReads context.CancelFunc
	reads       sync.WaitGroup

	records      *lossy.Cache[string, *cachedRecord] // changes need mu, so that no old record follows an invalidation
	mu           sync.Mutex
	closed       bool
	unavailable  bool                      // the last read found the database unavailable
	pending      map[string][]*pendingRead // by image id, the newest last; without discarded reads
	longestLease time.Duration             // longest lease of another node that was seen in the node table
	lastNodes    []NodeRow                 // see likelyNodes
	loggedAt     map[string]time.Time      // last log line about a silent node, by node id
}

type cachedRecord struct {
	record    image.Image
	readAt    time.Time // start of the read
	graceOnly bool      // true: only for outages, because writers may not have known this node
}

// pendingRead is a running read that several callers may wait for.
type pendingRead struct {
	start     time.Time
	graceOnly bool // see cachedRecord
	discarded bool // a write came after start; protected by RecordCache.mu
	done      chan struct{}
	record    image.Image // record and err are valid after done is closed
	err       error
}

// NewRecordCache returns a cache for inner. The caller closes inner after it.
func NewRecordCache(inner Images, c RecordCacheConfig) *RecordCache {
	if c.OnStale == nil {
		c.OnStale = func(string, time.Duration) {}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	l := &RecordCache{
		outage: outageLog{log: c.Log, grace: c.OutageGrace},
		inner:  inner, config: c, pending: map[string][]*pendingRead{}, loggedAt: map[string]time.Time{},
		records: lossy.New[string](maxCacheBytes, usualRecordBytes, func(k *cachedRecord) int64 { return k.record.MemorySize() }),
	}
	l.readCtx, l.cancelReads = context.WithCancel(context.Background())
	return l
}

// Close cancels the pending reads and waits for them. Later calls of Get return Unavailable.
func (l *RecordCache) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancelReads()
	l.reads.Wait()
	l.outage.close()
	l.records.Close()
}

// Get returns a record that is at most MaxStaleness old, or OutageGrace older while the database does not answer. The
// caller may change it.
func (l *RecordCache) Get(ctx context.Context, id string) (image.Image, error) {
	for join := true; ; join = false {
		m, f, joined, err := l.lookUp(id, time.Now(), join)
		if f == nil {
			return m, err
		}
		m, err = l.waitForRead(ctx, id, f)
		if !joined || !l.mustReadAgain(id, f) {
			return m, err
		}
	}
}

// waitForRead returns the result of a pending read.
func (l *RecordCache) waitForRead(ctx context.Context, id string, f *pendingRead) (image.Image, error) {
	defer meter.Begin(ctx, meter.Database).End()
	patience := time.NewTimer(l.maxWait(id))
	defer patience.Stop()
	select {
	case <-f.done:
	case <-patience.C:
		return l.serveOutdated(ctx, id, errNoAnswer)
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() != nil: // also if the read has ended meanwhile, so that the result does not depend on chance
		return image.Image{}, image.Wrap(image.Unavailable, ctx.Err(), errNoAnswer.Msg)
	case f.err == nil:
		return f.record.Clone(), nil
	case image.KindOf(f.err) == image.Unavailable:
		return l.serveOutdated(ctx, id, f.err)
	}
	return image.Image{}, f.err
}

var errNoAnswer = image.Errorf(image.Unavailable, "The image registry does not answer.")

// maxWait is longer than any read takes, unless the last one failed and there is an outdated record.
func (l *RecordCache) maxWait(id string) time.Duration {
	l.mu.Lock()
	unavailable := l.unavailable
	l.mu.Unlock()
	if unavailable {
		if _, _, ok := l.outdatedRecord(id, time.Now()); ok {
			return outageWait
		}
	}
	return 2 * readTimeout
}

// serveOutdated returns an outdated record if there is one, and else the error.
func (l *RecordCache) serveOutdated(ctx context.Context, id string, cause error) (image.Image, error) {
	m, age, ok := l.outdatedRecord(id, time.Now())
	if !ok {
		return image.Image{}, cause
	}
	l.outage.noteOutdated(cause)
	l.config.OnStale(id, age)
	callStaleCallback(ctx, age)
	return m, nil
}

// lookUp returns a valid cached record, or a read to wait for: with join, also that of another caller.
func (l *RecordCache) lookUp(id string, now time.Time, join bool) (_ image.Image, _ *pendingRead, joined bool, _ error) {
	live := l.config.Cluster.isLive()
	if m, ok := l.currentRecord(id, now, live); ok {
		return m, nil, false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if m, ok := l.currentRecord(id, now, live); ok { // a read has just ended
		return m, nil, false, nil
	}
	if fs := l.pending[id]; join && live && len(fs) > 0 {
		if f := fs[len(fs)-1]; !f.graceOnly && now.Sub(f.start) < l.config.MaxStaleness {
			return image.Image{}, f, true, nil
		}
	}
	if l.closed {
		return image.Image{}, nil, false, image.Errorf(image.Unavailable, "This node is shutting down.")
	}
	f := &pendingRead{start: now, graceOnly: !live, done: make(chan struct{})}
	l.pending[id] = append(l.pending[id], f)
	l.reads.Go(func() { l.readRecord(id, f) })
	return image.Image{}, f, false, nil
}

// currentRecord returns the cached record if its lease is valid.
func (l *RecordCache) currentRecord(id string, now time.Time, live bool) (image.Image, bool) {
	if k, ok := l.records.Get(id); ok && live && !k.graceOnly && now.Sub(k.readAt) < l.config.MaxStaleness {
		return k.record.Clone(), true
	}
	return image.Image{}, false
}

func (l *RecordCache) readRecord(id string, f *pendingRead) {
	ctx, cancel := context.WithTimeout(l.readCtx, readTimeout)
	defer cancel()
	f.record, f.err = l.inner.Get(ctx, id)
	if f.err != nil && ctx.Err() != nil && image.KindOf(f.err) == image.Internal {
		f.err = image.Wrap(image.Unavailable, f.err, errNoAnswer.Msg)
	}
	if l.config.Saved != nil && (f.err == nil || image.KindOf(f.err) == image.NotFound) {
		l.config.Saved.Compare(id, f.record)
	}
	l.finishRead(id, f)
	if image.KindOf(f.err) != image.Unavailable {
		l.outage.noteCurrent()
	}
	close(f.done)
}

// outdatedRecord returns the cached or the saved record, whichever the database has confirmed last.
func (l *RecordCache) outdatedRecord(id string, now time.Time) (image.Image, time.Duration, bool) {
	m, age, ok := l.cachedWithinGrace(id, now)
	if l.config.Saved != nil {
		if saved, savedAge, found := l.config.Saved.Record(id); found && (!ok || savedAge < age) {
			return saved, savedAge, true
		}
	}
	return m, age, ok
}

// cachedWithinGrace returns the cached record if it is younger than MaxStaleness + OutageGrace.
func (l *RecordCache) cachedWithinGrace(id string, now time.Time) (image.Image, time.Duration, bool) {
	k, ok := l.records.Get(id)
	if !ok || l.config.OutageGrace <= 0 {
		return image.Image{}, 0, false
	}
	age := now.Sub(k.readAt)
	if age >= l.config.MaxStaleness+l.config.OutageGrace {
		return image.Image{}, 0, false
	}
	return k.record.Clone(), age, true
}

// List reads the database.
func (l *RecordCache) List(ctx context.Context, q Query) ([]image.Image, error) {
	return l.inner.List(ctx, q)
}

// Create writes to the database.
func (l *RecordCache) Create(ctx context.Context, m image.Image) (image.Image, error) {
	defer l.Invalidate(m.ID)
	return l.inner.Create(ctx, m)
}

// Update invalidates the cached record even after an error, because the outcome of a commit may be unknown.
func (l *RecordCache) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	return l.updateAndInvalidate(ctx, id, fn, l.inner.Update)
}

var _ Images = (*RecordCache)(nil)
