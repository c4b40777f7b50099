package upstream

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"net/http"
	"runtime"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/pause"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Cache is the cache of this node.
type Cache interface {
	// Open reads a range of an object. It returns errors that are known before the first byte.
	Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error)
	// Digests iterates over the digests of the chunks that this node has or has sent.
	Digests(key chunk.Key, count int) iter.Seq2[int, chunk.Segment]
	Objects() []chunk.Object
	IsResident(o chunk.Object, index int) bool
	Drop(key chunk.Key)
}

// Config configures a Service.
type Config struct {
	URL       string          // address of the upstream service, without /v2
	Transport *http.Transport // trusts the CA of the upstream service
	NodeID    string
	// MaxStaleness is the time for which a permission counts, and OutageGrace is added during an outage.
	MaxStaleness, OutageGrace time.Duration
	Geometry                  chunk.Geometry
	Folder                    string // for copies of files; only this Service uses it. Without it, there are none
	// ReleaseSpace removes cached data if Folder needs so many more free bytes. It may do nothing. May be nil.
	ReleaseSpace func(ctx context.Context, bytes int64)
	IsFolderSick func() bool     // reads from Folder would probably wait or fail. It must not block, and may be nil
	Peers        Peers           // nil: the node has no cluster
	OnRead       func(bytes int) // called for image data from the upstream service
	Log          *slog.Logger

	// OpenCached reads chunks of the cache of this node, and starts no fetch. May be nil.
	OpenCached func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error)

	OnForward func(bytes int) // called for the part of that data that passes to a client without the cache; may be nil
	History   *history.Log    // gets a fetch for each request for image data; may be nil
	MinFree   func() float64  // the share of the file system that copies leave free; may be nil
}

// settings is the configuration that all parts read. Nothing changes it after New.
type settings struct {
	Config
	checkTimeout, stallInterval time.Duration // the constants, except in tests
}

// Service connects the parts of this package, and passes the questions of other nodes to them.
type Service struct {
	Client    *Client
	Forwarder *Forwarder
	Responses *Responses
	Downloads *Downloads
	Disks     *Disks
	Readers   *Readers
	Copies    *Copies
	Cached    *CachedData

	tasks  *tasks
	images *imageTable
}

// New returns a Service. It sends no request. Cached.Bind must be called before the first download.
func New(c Config) (*Service, error) {
	if c.OnRead == nil {
		c.OnRead = func(int) {}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	cfg := &settings{Config: c, checkTimeout: checkTimeout, stallInterval: stallInterval}
	tasks, images := newTasks(), newImageTable()
	client, err := newClient(cfg, tasks, images)
	if err != nil {
		return nil, err
	}
	granted, err := lru.New[accessKey, time.Time](maxPermissions)
	if err != nil {
		return nil, err
	}
	s := &Service{Client: client, tasks: tasks, images: images}
	nodes, folder := &nodes{cfg: cfg, answerHere: s.answer}, newFolder(cfg, tasks)
	s.Cached = &CachedData{cfg: cfg, tasks: tasks, images: images}
	s.Copies = &Copies{
		cfg: cfg, tasks: tasks, images: images, cached: s.Cached, folder: folder, byImage: map[string]*fileCopy{},
		fetcher: &fetcher{cfg: cfg, client: client, images: images, cached: s.Cached, nodes: nodes},
	}
	s.Readers = &Readers{
		cfg: cfg, tasks: tasks, client: client, images: images, copies: s.Copies, folder: folder, nodes: nodes,
	}
	s.Downloads = &Downloads{
		cfg: cfg, images: images, cached: s.Cached, folder: folder, readers: s.Readers, nodes: nodes,
		permissions: &permissions{cfg: cfg, tasks: tasks, client: client, images: images, granted: granted},
	}
	s.Disks = &Disks{cfg: cfg, images: images, downloads: s.Downloads, readers: s.Readers, nodes: nodes}
	s.Responses = &Responses{
		cfg: cfg, client: client, images: images, byRequest: newLRU[string, *Response](maxSharedResponses),
	}
	s.Forwarder = &Forwarder{
		cfg: cfg, client: client, responses: s.Responses, copies: s.Copies, nodes: nodes,
		uploads: uploadTable{sizes: newLRU[string, int64](maxUploads)},
	}
	if err := s.Copies.loadCopies(); err != nil {
		tasks.stop()
		return nil, err
	}
	tasks.start(forgetTokens)
	return s, nil
}

// Close ends the transfers from the upstream service and waits for them.
func (s *Service) Close() {
	s.tasks.stop()
	s.images.all(func(m *imageState) { m.credentials.forget() })
	s.tasks.running.Wait()
	s.Client.reads.CloseIdleConnections()
	s.Client.probes.CloseIdleConnections()
}

func newLRU[K comparable, V any](size int) *simplelru.LRU[K, V] {
	l, err := simplelru.NewLRU[K, V](size, nil)
	if err != nil {
		panic(err) // size is a constant greater than 0
	}
	return l
}

// collectionInterval is the time between two collections of a node without clients.
const collectionInterval = 30 * time.Second

// forgetTokens runs the garbage collector, so that the tokens of ended requests leave the memory also without
// clients. By itself, it would run every two minutes, and it frees pooled buffers only in its second run.
func forgetTokens(ctx context.Context) {
	for pause.For(ctx, collectionInterval) == nil {
		runtime.GC()
	}
}
