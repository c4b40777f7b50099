package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/registry/base/pause"
)

// LocalCache answers requests with the data of this node.
type LocalCache interface {
	// OpenRange returns n bytes from off, within one extent. n is -1 for an object of
	// unknown size. ctx bounds the whole stream.
	OpenRange(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error)
	// Stat determines the size and the validator of an object and records them.
	Stat(ctx context.Context, o chunk.Object) (chunk.Object, error)
	// Drop forgets a cached record. uploaded announces that the image has just received its
	// data.
	Drop(ctx context.Context, imageID string, uploaded bool) error
}

// Inventory answers requests about the data that nodes hand over to new owners.
type Inventory interface {
	// ListObjects returns the chunks that this node has of the requesting node's extents.
	// The page fits into MaxAnswer. It returns chunk.ErrUnavailable if this node does not
	// know yet which extents the other node owns.
	ListObjects(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error)
	// ListPopular returns the extents that clients in this node's zone read often, and of which the
	// requesting node keeps the second copy. The page lists all their chunks, also those that this
	// node does not have. It returns the same errors as ListObjects.
	ListPopular(ctx context.Context, q cluster.InventoryRequest) (cluster.InventoryPage, error)
	// TakeOver copies from another node the data that this node now owns.
	TakeOver(ctx context.Context, from string) (cluster.TransferStats, error)
}

// EdgeRelay serves edge nodes, which other nodes can't dial.
type EdgeRelay interface {
	// ExchangeMembers receives a list of nodes, and returns this node's own list.
	ExchangeMembers(from string, book []byte) ([]byte, error)
	// ServeLink uses c as a link to an edge node. It returns when the link has ended.
	ServeLink(from string, c net.Conn)
	// DialNode connects to an edge node over its link.
	DialNode(id string) (net.Conn, error)
}

// ServerConfig configures a Server. Zero values have defaults.
type ServerConfig struct {
	Node      string // id of this node
	Trial     bool   // the node accepts only requests of trials; see addressee
	Geometry  chunk.Geometry
	Local     LocalCache
	Inventory Inventory    // nil: requests for inventories get 404
	Identity  *ca.Identity // nil: plain text, on loopback only
	Log       *slog.Logger // nil: slog.Default
	EdgeRelay EdgeRelay    // nil: there are no edge nodes
	StoreWork StoreWork    // nil: requests for work on stores get 404
	SendRate  *pause.Rate  // limits the data of ranges; may be nil

	// WrapBody returns the writer for the body w of an answer on c, which can save system calls. It may be nil.
	WrapBody func(c net.Conn, w io.Writer) io.Writer

	MaxZoneRequests, MaxHomeRequests, MaxResidentRequests int // concurrent requests, by kind of owner; requests for resident data count separately. Requests to readers have the limit of home owners
	MaxStats                                              int // concurrent Stat calls; each may wait for an origin
	MaxCalls                                              int // other concurrent calls
	MaxLinks, MaxRelays                                   int // links to edge nodes, and connections relayed over them
	MaxConns                                              int
	Heartbeat                                             time.Duration // time between waiting frames
	WriteTimeout                                          time.Duration // for a client that does not read
}

func (c *ServerConfig) defaults() {
	c.MaxZoneRequests = cmp.Or(c.MaxZoneRequests, 256)
	c.MaxHomeRequests = cmp.Or(c.MaxHomeRequests, 256)
	c.MaxResidentRequests = cmp.Or(c.MaxResidentRequests, 128)
	c.MaxStats = cmp.Or(c.MaxStats, 128)
	c.MaxCalls = cmp.Or(c.MaxCalls, 128)
	c.MaxLinks = cmp.Or(c.MaxLinks, 1024)
	c.MaxRelays = cmp.Or(c.MaxRelays, 1024)
	c.MaxConns = cmp.Or(c.MaxConns, 4096)
	c.Heartbeat = cmp.Or(c.Heartbeat, 200*time.Millisecond)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 30*time.Second)
	c.Log = cmp.Or(c.Log, slog.Default())
}

const (
	maxHeaderSize = 8 << 10
	// requestTimeout bounds the TLS handshake, the headers and the message, each.
	requestTimeout = 5 * time.Second
	idleTimeout    = 2 * time.Minute
)

// limitLogRate is the rate of log lines about a reached limit.
var limitLogRate = rate.Every(time.Minute)

// Server answers the requests of other nodes.
type Server struct {
	shares        sync.Map // see storeShare
	cfg           ServerConfig
	http          http.Server
	mux           http.ServeMux
	base          context.Context    // context of all answers
	stop          context.CancelFunc // ends base
	conns         sync.WaitGroup
	open          atomic.Int64 // open connections
	requestStates requestStates

	inbox         *connListener
	hijackedConns sync.WaitGroup // connections that links and relays use

	zone, home, reader, resident, followers, zstdAnswers slots
	callSlots                                            map[*Call]slots
	counts                                               serverCounters
	refuseLog                                            *rate.Limiter // prevents that other hosts fill the log
	busyLog, connLog                                     *rate.Limiter // for limits that normal load can reach, too
}

// NewServer returns a server that does not listen yet.
func NewServer(c ServerConfig) *Server {
	c.defaults()
	s := &Server{
		cfg: c, zone: make(slots, c.MaxZoneRequests), home: make(slots, c.MaxHomeRequests), reader: make(slots, c.MaxHomeRequests), resident: make(slots, c.MaxResidentRequests),
		callSlots: newCallSlots(c), inbox: newConnListener(), zstdAnswers: make(slots, maxZstdAnswers), followers: make(slots, c.MaxZoneRequests),
		refuseLog: rate.NewLimiter(1, 20), busyLog: rate.NewLimiter(limitLogRate, 1), connLog: rate.NewLimiter(limitLogRate, 1),
	}
	base, stop := context.WithCancel(context.Background())
	s.base, s.stop = base, stop
	s.mux.HandleFunc(PathOpen, s.handleOpen)
	s.Handle(callPing, func(context.Context, []byte) ([]byte, error) { return []byte(c.Node), nil })
	s.handleCacheCalls()
	if c.StoreWork != nil {
		s.route(callStoreWork, nil, s.handleStoreWork)
	}
	if c.EdgeRelay != nil {
		s.route(callMembers, nil, s.handleMembers)
		s.route(callLink, nil, s.handleLink)
		s.route(callRelay, nil, s.handleRelay)
	}
	//mutate:delete TestRequestOfLaterVersionGets404WithoutWarning
	s.mux.HandleFunc(PathPrefix, s.handleUnknownPath)
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.rejectRequest(w, r, http.StatusNotFound, errors.New("this node speaks version 1 of the peer protocol"))
	})
	var only http.Protocols
	only.SetHTTP1(true)
	s.http = http.Server{
		Handler: markCompleteRequests(&s.mux), Protocols: &only, MaxHeaderBytes: maxHeaderSize,
		// A ReadTimeout would end the context of a long answer.
		ReadHeaderTimeout: requestTimeout, IdleTimeout: idleTimeout,
		BaseContext: func(net.Listener) context.Context { return base },
		ConnContext: s.requestStates.begin,
		ConnState:   s.trackConn,
		ErrorLog:    log.New(&logWriter{s}, "", 0),
	}
	if c.Identity != nil {
		s.http.TLSConfig = c.Identity.ServerConfig()
	}
	return s
}

// Serve answers requests on l until Shutdown. It returns when all connections are closed.
func (s *Server) Serve(l net.Listener) error {
	defer s.conns.Wait()
	var inner sync.WaitGroup
	defer inner.Wait()
	defer s.inbox.Close()
	inner.Go(s.serveAcceptedConns)
	var err error
	switch addr, ok := l.Addr().(*net.TCPAddr); {
	case s.cfg.Identity != nil:
		err = s.http.ServeTLS(l, "", "")
	case ok && !addr.IP.IsLoopback():
		_ = l.Close()
		return fmt.Errorf("the peer listener on %s needs certificates (cluster.tls): without them it may listen on loopback only", addr)
	default:
		err = s.http.Serve(l)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	s.stop()
	_ = s.http.Close()
	return err
}

// unusedTime is the time for which Shutdown waits for the first request on a connection. net/http alone
// would wait for five seconds.
const unusedTime = time.Second

// Shutdown accepts no new requests and waits for running answers. When ctx ends, it closes
// their connections.
func (s *Server) Shutdown(ctx context.Context) error {
	defer time.AfterFunc(unusedTime, s.requestStates.closeUnused).Stop()
	err := s.http.Shutdown(ctx)
	//mutate:delete TestShutdownWaitsForStoreWork
	s.awaitStoreWork(ctx)
	s.stop()
	if err != nil {
		_ = s.http.Close()
	}
	s.hijackedConns.Wait()
	return err
}

// trackConn counts the connections, closes those above the limit, and counts those that end
// within a request.
func (s *Server) trackConn(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		s.conns.Add(1)
		if s.open.Add(1) > int64(s.cfg.MaxConns) {
			s.counts.crowded.Add(1)
			s.logLimited(s.connLog, "too many connections", fmt.Sprintf("%d connections are open", s.cfg.MaxConns), c.RemoteAddr().String())
			c.Close()
		}
	case http.StateActive:
		s.requestStates.of(c).begin()
	case http.StateClosed, http.StateHijacked:
		if s.requestStates.end(c) && state == http.StateClosed {
			s.counts.cut.Add(1)
			s.logRefusal("connection closed before a complete request", "the data arrived too slowly, was too long or is not HTTP", c.RemoteAddr().String())
		}
		s.open.Add(-1)
		s.conns.Done()
	}
}

// logWriter receives the log lines of net/http about connections that fail before a request.
type logWriter struct{ s *Server }

func (w *logWriter) Write(b []byte) (int, error) {
	line := strings.TrimSpace(string(b))
	// A health check that only connects is not an error.
	if strings.Contains(line, "handshake error") && !strings.HasSuffix(line, ": EOF") && !strings.HasSuffix(line, "use of closed network connection") {
		w.s.counts.refused.Add(1)
		w.s.logRefusal("connection refused", line, "")
	}
	return len(b), nil
}

func (s *Server) logRefusal(what, why, from string) {
	s.logLimited(s.refuseLog, what, why, from)
}

// logLimited logs a warning if the rate limit allows it.
func (s *Server) logLimited(may *rate.Limiter, what, why, from string) {
	if may.Allow() {
		s.cfg.Log.Warn("peer refused", slog.String("event", what), slog.String("reason", why), slog.String("from", from))
	}
}

// slots limits the number of concurrent requests of one kind.
type slots chan struct{}

func (p slots) tryAcquire() bool {
	select {
	case p <- struct{}{}:
		return true
	default:
		return false
	}
}

func (p slots) release() { <-p }
