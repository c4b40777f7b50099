package upstream

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/singleflight"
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

// Service is the connection to the upstream service. It implements chunk.Source for the data of its
// images. Bind must be called before the first download.
type Service struct {
	cfg     Config
	name    string // of this process in headers Via
	base    *url.URL
	links   *regexp.Regexp // absolute links to the upstream service
	reads   *dial.Transport
	probes  *dial.Transport   // has short time limits
	changes http.RoundTripper // for requests with a body or an effect; opens a new connection for each
	cache   Cache
	folder  *gate.Gate // for all calls to Config.Folder for which a request waits

	checkTimeout, stallInterval time.Duration // the constants, except in tests

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	shared singleflight.Group // see runShared

	// Each of these has its own lock.
	permissions *lru.Cache[accessKey, time.Time] // when the upstream service permitted a download
	images      *imageTable
	copies      copyTable
	responses   responseTable
	uploads     uploadTable
	requests    requestTable
	queue       queue

	reserving chan struct{} // full while a copy reserves its space, so that two copies don't count the same free bytes

	lastData     atomic.Int64 // Unix nanoseconds at which image data has last arrived
	wrongAddress sync.Once    // a wrong address is reported
	needs        atomic.Int32 // the Need in the last answer to a request without a token; 0: unknown

	mu          sync.Mutex
	closed      bool
	unavailable time.Time // since when the upstream service does not answer; zero: it answers
	cause       error     // the last error of this outage
	probing     bool      // a task waits until the upstream service answers
}

const (
	// probeInterval is the time between two requests that look for the end of an outage.
	probeInterval = time.Second
	probeTimeout  = 5 * time.Second
	// changeTimeout limits the wait for a response, after the last byte of the request. Some stores need minutes to
	// complete an upload.
	changeTimeout = 30 * time.Minute
	dialTimeout   = 5 * time.Second
)

// New returns a Service. It sends no request.
func New(c Config) (*Service, error) {
	u, err := url.Parse(c.URL)
	if err != nil || u.Host == "" {
		return nil, errors.New("the address of the upstream service is not a URL")
	}
	u.Path = strings.TrimRight(u.Path, "/")
	if c.OnRead == nil {
		c.OnRead = func(int) {}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	// The dialer for short requests closes connections on which the server reads nothing for some seconds.
	// A Glance does that during an upload to a slow store.
	changes := newPatient(c.Transport, dial.Dialer{Timeout: dialTimeout}.DialContext)
	changes.DialContext = httpread.KeepEarlyAnswers(changes.DialContext)
	// DisableKeepAlives would add "Connection: close". A Glance then closes the connection before it has read the body of
	// a refused upload, and its response is lost.
	//mutate:replace TestResponseToRefusedUploadArrives MaxIdleConnsPerHost = -1 => DisableKeepAlives = true
	changes.MaxIdleConnsPerHost = -1
	id := make([]byte, 8)
	_, _ = rand.Read(id) // never fails
	s := &Service{
		cfg: c, name: "glimpse-" + hex.EncodeToString(id), base: u, changes: changes, checkTimeout: checkTimeout, stallInterval: stallInterval,
		links:     regexp.MustCompile(`(?i)https?://` + regexp.QuoteMeta(u.Host) + `(?:` + regexp.QuoteMeta(u.Path) + `)?(/|"|$)`),
		reads:     dial.NewTransport(newPatient(c.Transport, c.Transport.DialContext)),
		probes:    dial.NewTransport(c.Transport),
		requests:  requestTable{byName: map[string]*sharedRequest{}},
		folder:    newFolderGate(c),
		reserving: make(chan struct{}, 1),
		images:    newImageTable(),
		copies:    copyTable{byImage: map[string]*fileCopy{}},
		responses: responseTable{byRequest: newLRU[string, *Response](maxSharedResponses)},
		uploads:   uploadTable{sizes: newLRU[string, int64](maxUploads)},
	}
	if s.permissions, err = lru.New[accessKey, time.Time](maxPermissions); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := s.loadCopies(); err != nil {
		s.cancel()
		return nil, err
	}
	s.startTask(s.forgetTokens)
	return s, nil
}

func newLRU[K comparable, V any](size int) *simplelru.LRU[K, V] {
	l, err := simplelru.NewLRU[K, V](size, nil)
	if err != nil {
		panic(err) // size is a constant greater than 0
	}
	return l
}

// Bind sets the cache through which images are read.
func (s *Service) Bind(c Cache) { s.cache = c }

// Close ends the transfers from the upstream service and waits for them.
func (s *Service) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.images.all(func(m *imageState) { m.credentials.forget() })
	s.tasks.Wait()
	s.reads.CloseIdleConnections()
	s.probes.CloseIdleConnections()
}

// Reachable reports whether the upstream service works, and otherwise since when it does not.
func (s *Service) Reachable() (ok bool, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unavailable.IsZero(), s.unavailable
}

// Fault returns the step at which the requests to the upstream service fail.
func (s *Service) Fault() dial.Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	return dial.Explain(s.cause)
}

// recordAnswer notes whether the upstream service works. Only the requests of this node itself count. A client
// could make its own requests fail, and then keep a permission that has ended.
func (s *Service) recordAnswer(cause error) {
	s.mu.Lock()
	before, isNews := s.unavailable, dial.IsNews(s.cause, cause)
	s.cause = cause
	if cause == nil {
		s.unavailable = time.Time{}
	} else if before.IsZero() {
		s.unavailable = time.Now()
	}
	s.mu.Unlock()
	switch {
	case cause == nil && !before.IsZero():
		s.cfg.Log.Info("the Image service in registry.url answers again")
	case cause != nil && before.IsZero(), isNews:
		s.cfg.Log.Warn("the Image service in registry.url does not answer; images in use stay available for registry.outage_grace", "error", cause)
	}
	if cause != nil {
		s.startProbe()
	}
}

// startTask runs fn in a goroutine for which Close waits. It returns false after Close.
func (s *Service) startTask(fn func(context.Context)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.tasks.Go(func() { fn(s.ctx) })
	}
	return !s.closed
}

// runShared runs fn once for all concurrent calls with the same name. fn continues if a caller leaves. shared reports whether
// other callers have got the same result.
func (s *Service) runShared[T any](ctx context.Context, name string, timeout time.Duration,
	fn func(context.Context) (T, error),
) (result T, shared bool, err error) {
	done := s.shared.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(s.ctx, timeout)
		defer cancel()
		return fn(ctx)
	})
	select {
	case r := <-done:
		result, _ = r.Val.(T)
		return result, r.Shared, r.Err
	case <-ctx.Done():
		return result, false, context.Cause(ctx)
	}
}

// startProbe asks the upstream service until it works. So an outage also ends on a node without clients.
func (s *Service) startProbe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.probing {
		return
	}
	s.probing = true
	s.tasks.Go(s.probe)
}

func (s *Service) probe() {
	// An idle connection to a lost machine would use up the time of the first probe, and look like a busy server.
	s.probes.CloseIdleConnections()
	for {
		ctx, cancel := context.WithTimeout(s.ctx, probeTimeout)
		s.reportWrongAddress(ctx) // recordAnswer gets the result
		cancel()
		s.mu.Lock()
		s.probing = !s.unavailable.IsZero()
		again := s.probing
		s.mu.Unlock()
		if !again || pause.For(s.ctx, probeInterval) != nil {
			return
		}
	}
}

// ReplaceLinks replaces absolute links to the upstream service by links to another endpoint. If a service
// without TLS answers with https, the client has used TLS: the upstream service trusts X-Forwarded-Proto.
func (s *Service) ReplaceLinks(text []byte, endpoint string) []byte {
	_, address, _ := strings.Cut(endpoint, "://")
	return s.links.ReplaceAllFunc(text, func(link []byte) []byte {
		endpoint, end := endpoint, ""
		if scheme, _, _ := strings.Cut(string(link), "://"); scheme == "https" && s.base.Scheme == "http" {
			endpoint = scheme + "://" + address
		}
		if i := bytes.LastIndexAny(link, `/"`); i == len(link)-1 {
			end = string(link[i:])
		}
		return []byte(endpoint + end)
	})
}

// collectionInterval is the time between two collections of a node without clients.
const collectionInterval = 30 * time.Second

// forgetTokens runs the garbage collector, so that the tokens of ended requests leave the memory also without
// clients. By itself, it would run every two minutes, and it frees pooled buffers only in its second run.
func (s *Service) forgetTokens(ctx context.Context) {
	for pause.For(ctx, collectionInterval) == nil {
		runtime.GC()
	}
}
