package caching

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/periodic"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Cache is the cache of this node. No method does I/O, except for Drop.
type Cache interface {
	// Objects returns the objects that have cached chunks.
	Objects() []chunk.Object
	// CompleteExtents reports for each extent of an object whether all its chunks are cached.
	CompleteExtents(o chunk.Object) []bool
	// Changes returns a number that grows when the results of these two methods change.
	Changes() int64
	// Drop removes an object.
	Drop(key chunk.Key)
	// Retain replaces the extents that are not evicted from disk.
	Retain(extents map[chunk.Key][]bool)
	// RetainLimit returns the bytes that Retain can protect.
	RetainLimit() int64
}

// Config configures a Service.
type Config struct {
	Registry   registry.ImageCaches // coordinates the caches of all nodes
	Images     registry.Images
	Downloader *operations.Downloader
	Cache      Cache
	Geometry   chunk.Geometry
	NodeID     string
	NodeName   string                                // for operators; "": the address of the Image API
	Peers      Peers                                 // nil: there is no cluster
	Zone       string                                // of this node
	Owns       func(o chunk.Object, extent int) bool // reports whether this node owns an extent; nil: all
	KeepsCopy  func(o chunk.Object, extent int) bool // reports whether this node keeps the second copy of an extent in its zone; nil: none
	API        func() string                         // returns the address of this node's Image API, host:port
	Interval   time.Duration                         // between two looks at the registry; 0: 3 s
	// StatisticsFile keeps the number of reads and the last read of each cached object; "": they begin
	// at 0 when the node starts.
	StatisticsFile string
	Log            *slog.Logger // nil: no log
}

const (
	defaultInterval = 3 * time.Second
	// announceTimeout limits the reports of a node that starts or stops.
	announceTimeout = 2 * time.Second
)

// Service is the part of the cache API that works in the background of each node.
type Service struct {
	Caches
	cfg      Config
	folder   *gate.Gate   // of Config.StatisticsFile
	removals atomic.Int64 // number of the last removal that this node has carried out
	reads    sync.Map     // chunk.Key to *readCounter, for the objects that report has found in the cache
	reports  reports      // used by the goroutine of report only

	statisticsSaved time.Time      // used by the same goroutine
	isTurn          func(int) bool // pause.IsTurn

	// An object was read or queued since the last list of the objects, or since the statistics were saved.
	listDue, statisticsDue atomic.Bool

	pinsDue atomic.Bool             // the pinned images may have changed
	pinned  map[string]pinnedObject // by image id; used by the goroutine of retainPinned only
	copies  atomic.Pointer[[]PinnedCopy]

	pinsTried     chan struct{} // see WaitForPins
	markPinsTried func()

	mu       sync.Mutex
	reading  map[*runningRead]bool                // the queued images that this node reads now
	queued   *simplelru.LRU[string, chunk.Object] // objects of queued images that this node has read, by their Ref
	recent   map[string]time.Time                 // image ids and keys that were removed recently, with the end of that time
	allUntil time.Time                            // the same for a removal of all images
}

// New returns a Service. Start and Register do the work.
func New(c Config) *Service {
	c.Interval = cmp.Or(c.Interval, defaultInterval)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	queued, _ := simplelru.NewLRU[string, chunk.Object](maxQueuedObjects, nil) // fails only for a size of 0
	s := &Service{cfg: c, folder: gate.NewSerial(), queued: queued, recent: map[string]time.Time{}, isTurn: pause.IsTurn}
	s.reading = map[*runningRead]bool{}
	s.Caches = Caches{c.Registry, s.askAll}
	s.reports = reports{saved: map[string]registry.CachedObject{}, lastPurge: time.Now()}
	s.pinsTried = make(chan struct{})
	s.markPinsTried = sync.OnceFunc(func() { close(s.pinsTried) })
	s.pinsDue.Store(true)
	s.listDue.Store(true)
	s.statisticsDue.Store(true)
	s.copies.Store(&[]PinnedCopy{})
	return s
}

// Start carries out the removals since this node was stopped. The node calls it before other
// nodes and clients can read its cache.
func (s *Service) Start(ctx context.Context) error {
	if err := s.loadStatistics(); err != nil {
		s.cfg.Log.WarnContext(ctx, "the statistics of the cache are lost", "error", err)
	}
	if err := s.Enroll(ctx, s.cfg.Registry); err != nil {
		return err
	}
	_, err := s.applyRemovals(ctx)
	// A new node also removes everything if the registry has forgotten earlier removals. All other
	// nodes have carried those out, so this node can copy its extents from them at once.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allUntil = time.Time{}
	return err
}

// Enroll asks r which removals this node has carried out. If an outage has ended Start, the node calls Enroll before
// Config.Registry works again.
func (s *Service) Enroll(ctx context.Context, r registry.ImageCaches) error {
	last, err := r.StartCaching(ctx, s.cfg.NodeID)
	if err == nil {
		s.removals.Store(last)
	}
	return err
}

// Register adds the periodic services of s to r. run repeats them until ctx ends: it carries
// out removals and, with readQueue, reads queued images.
func (s *Service) Register(ctx context.Context, r *periodic.Runner, readQueue bool) (run func()) {
	atOnce := make(chan struct{}, 1)
	atOnce <- struct{}{}
	services := []periodic.Service{
		{Name: "pinned-images", Interval: s.cfg.Interval, Wake: atOnce, Pass: s.retainPinned},
		// The reports also carry out removals, which must reach each node.
		{Name: "cache-reports", Interval: s.cfg.Interval, Pass: s.reportAndSave, Required: true},
	}
	if readQueue {
		services = append(services, periodic.Service{Name: "cache-queue", Interval: s.cfg.Interval, Pass: s.readQueued})
	}
	// The first periodic report comes after a random delay. Until then, commands would find no node and list no images.
	if err := s.announce(ctx, reportTTL); err != nil {
		s.cfg.Log.WarnContext(ctx, "cache commands don't find this node until its next report", "error", err)
	}
	repeat := r.Register(ctx, services...)
	return func() {
		repeat()
		s.close(ctx)
	}
}

// close saves the statistics, and tells the registry that this node stops.
func (s *Service) close(ctx context.Context) {
	if err := s.saveStatistics(); err != nil {
		s.cfg.Log.Warn("the statistics of the cache are lost", "error", err)
	}
	if err := s.announce(ctx, 0); err != nil {
		s.cfg.Log.Warn("queued images that were removed from the cache before wait for this node for another minute", "error", err)
	}
}

// announce tells the registry that this node runs for the time ttl.
func (s *Service) announce(ctx context.Context, ttl time.Duration) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceTimeout)
	defer cancel()
	return s.cfg.Registry.ReportCachingNode(ctx, s.node(ttl))
}

func (s *Service) node(ttl time.Duration) registry.CachingNode {
	return registry.CachingNode{ID: s.cfg.NodeID, Removals: s.removals.Load(), TTL: ttl, AnswersCalls: s.cfg.Peers != nil}
}
