package api

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/links"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/api/imageschema"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/hostreport"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/proxy/sending/delivery"
	"glimpse/proxy/sending/direct"
	"glimpse/proxy/upstream"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
	"golang.org/x/time/rate"
)

// Options are keys in the section api of the configuration. They have the same names as in Glance.
type Options struct {
	// the address of the service in the URLs of answers; "": the Host header of the request
	PublicEndpoint string `yaml:"public_endpoint" is:"url"`
	// true: the URLs in answers use the headers Forwarded, or X-Forwarded-Proto, -Host and -Prefix. Your proxy must set them
	EnableProxyHeadersParsing bool `yaml:"enable_proxy_headers_parsing" rare:"true"`
	// images in one page of a list, if the client names no limit
	LimitParamDefault int `yaml:"limit_param_default" default:"25" min:"1" max:"1000000" rare:"true"`
	// the most images in one page of a list
	APILimitMax int `yaml:"api_limit_max" default:"1000" min:"1" max:"1000000" rare:"true"`
	// true: users see the locations of an image, and may change them. This lets them replace the data of an image
	ShowMultipleLocations bool `yaml:"show_multiple_locations"`
	// true: users see where an image is stored, but never the credentials of a configured store
	ShowImageDirectURL bool `yaml:"show_image_direct_url"`
	// true: the API shows no store ids, as in Glance's deprecated mode. The node must have exactly one store
	SingleStore bool `yaml:"single_store" rare:"true"`
}

// ClientLimits protect a node from slow clients and too many connections. They are keys in the section limits of the
// configuration.
type ClientLimits struct {
	// the most connections of clients at the same time
	MaxConnections int `yaml:"max_connections" default:"20000" min:"1" max:"1000000" rare:"true"`
	// time for a client to send the header of a request
	HeaderTimeout time.Duration `yaml:"header_timeout" default:"10s" min:"100ms" max:"1h" rare:"true"`
	// an upload or download without progress for this time counts as paused; also the time limit for JSON bodies
	StallTimeout time.Duration `yaml:"stall_timeout" default:"30s" min:"100ms" max:"24h" rare:"true"`
	// an upload or download with fewer bytes per second counts as paused
	MinRate settings.Size `yaml:"min_rate" default:"1KiB" max:"1GiB" rare:"true"`
	// an upload or download that pauses for longer is cancelled
	PauseTimeout time.Duration `yaml:"pause_timeout" default:"15m" min:"100ms" max:"24h" rare:"true"`
	// uploads and downloads that may pause at the same time. If more pause, the node cancels the longest pause of the
	// project with the most pauses
	MaxPaused int `yaml:"max_paused" default:"1000" min:"1" max:"1000000" rare:"true"`
}

// Config configures a Server. The node sets most fields from its configuration file: the
// method newAPIConfig in cmd/glimpse/node/proxyconfig.go maps the keys to these fields.
type Config struct {
	Images     registry.Images // with cached records; see registry.RecordCache
	Tags       registry.Tags
	Members    registry.Members
	Metadefs   registry.Metadefs
	Caches     Caches
	Disks      Disks // for compute hosts
	Downloader *operations.Downloader
	Uploader   *operations.Uploader
	Locations  *operations.Locations
	Deleter    *operations.Deleter
	Stores     *origin.Stores
	Quotas     *quota.Service // nil: no quotas
	Auth       identity.Authenticator
	Policy     func() *policy.Engine // returns the current rules; each request uses one set of rules to its end

	// Import imports image data, and Tasks contains its tasks. nil: this server imports nothing.
	Import *importing.Service
	Tasks  registry.Tasks
	// GlanceURLs are the addresses of Glance nodes to which requests for images that they have
	// staged are forwarded. GlanceClient sends these requests and must follow no redirects.
	GlanceURLs   []string
	GlanceClient *http.Client

	// Upstream is the Image service that is the registry of this node. It gets all requests that the
	// cache can't answer. nil: the other fields are the registry.
	Upstream *upstream.Service

	Options
	ClientLimits // PauseTimeout 0: StallTimeout; MaxPaused 0: 1000
	CORS         CORS
	HostGuard    *HostGuard // checks requests that need no credentials; nil: accepts all
	MaxLists     int        // maximum number of image lists that run at the same time; 0: 4
	Limits       image.Limits
	Properties   *imageschema.Properties // schemas of custom properties; nil: those of Glance
	HashAlgo     string                  // algorithm of os_hash_value
	IdleTimeout  time.Duration           // a connection without a request is closed after this time; 0: 75 s
	quietTime    time.Duration           // only tests set it; 0: defaultQuietTime

	SendRate *pause.Rate // limits all responses with image data; may be nil

	// DeleteKey deletes an encryption key with the token of the caller; nil: there is no key manager.
	DeleteKey func(ctx context.Context, id uuid.UUID, token secret.Text) error

	// Catalog returns the Image service in Keystone's catalog. It may be nil.
	Catalog func() identity.CatalogService

	// HostReports gets the reports in the requests of compute hosts for holds. It may be nil.
	HostReports *hostreport.Table

	History *history.Log // may be nil
	// Audit receives each request to the API twice: after its authentication, and before its
	// response is sent. It must not block. nil: requests are not audited.
	Audit func(notifications.AuditedRequest)

	NodeID string // returned by the health check; "": not returned
	// OutOfService returns the reason if an operator has taken the node out of service, else
	// "". Each health check calls it. nil: the node is in service.
	OutOfService func() string
	// StandsAside reports whether /healthcheck?cluster fails, because other nodes serve better. It may be nil.
	StandsAside func() bool
	// LeavesBalancer is StandsAside for one load balancer, which has so many other servers; -1: unknown. It may be nil.
	LeavesBalancer func(otherServers int) bool
	// Nodes returns this node and the other ready ones, for each request for the list. nil: the list does not exist.
	Nodes func() (self Node, others []Node)

	// Peers get the arrivals of uploads; nil: there is no cluster.
	Peers Peers

	// TrustedProxies are networks of proxies. Their X-Forwarded-For names the client, for the log and for Direct.
	TrustedProxies []netip.Prefix
	// Direct chooses the nodes to which downloads are redirected. nil: this server sends all data itself.
	Direct *direct.Service

	Links func() links.Options // returns the current keys and limits; nil: there are no links
	// Compression compresses downloads. nil: no download is compressed.
	Compression *compression.Service
	// Uploads has the compressed uploads. nil: the node knows only its own ones.
	Uploads *compression.Uploads

	Observer Observer // may be nil
	// StartTrace begins the trace of a request. header returns a header of the request. The
	// returned context is valid for the request and for its response. end receives the attributes
	// of the access log entry after the last byte was sent. nil: requests are not traced.
	StartTrace func(ctx context.Context, route string, header func(name string) string) (_ context.Context, end func([]slog.Attr))
	Log        *slog.Logger
}

// Server serves the Image API.
type Server struct {
	cfg           Config
	http          *fasthttp.Server
	documents     staticDocuments
	stageHosts    stageHosts
	lists         *pause.Slots
	jsonMemory    memoryLimiter
	bodies        *clientconn.Bodies
	partedUploads *partedUploads
	arrivals      *arrivals
	transfers     runningTransfers
	disks         *rawdisk.Cache
	images        imageSource
	refusedPages  rate.Sometimes // limits the warnings, because any web page can cause them

	ctx             context.Context // ends when the server cuts running requests
	endsConnections atomic.Bool     // see EndConnections
	running         sync.WaitGroup
	connections     *clientconn.Set

	opening     atomic.Int64 // downloads that wait for their first byte
	directBytes atomic.Int64 // see DirectBytes
}

// ReceivedBytes returns the bytes of all uploads since the start, also of those that have not ended.
func (s *Server) ReceivedBytes() int64 { return s.bodies.Received() }

// maxHeaderSize limits the header of a request. Tokens often have several KiB.
const maxHeaderSize = 32 << 10

// New returns a server. Serve starts it.
func New(c Config) (*Server, error) {
	if c.Members == nil || c.Disks == nil || c.Auth == nil || c.Policy == nil {
		return nil, errors.New("proxy: Members, Disks, Auth and Policy must be set")
	}
	hasOperations := c.Downloader != nil && c.Uploader != nil && c.Locations != nil && c.Deleter != nil &&
		c.Stores != nil
	if c.Upstream == nil && (c.Images == nil || c.Metadefs == nil || c.Caches == nil || !hasOperations) {
		return nil, errors.New("proxy: Images, Metadefs, Caches, Stores and the operations, or Upstream must be set")
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Observer == nil {
		c.Observer = noObserver{}
	}
	if c.Properties == nil {
		var err error
		if c.Properties, err = imageschema.New(imageschema.Default()); err != nil {
			return nil, err
		}
	}
	if c.Links == nil {
		c.Links = func() links.Options { return links.Options{} }
	}
	c.Uploads = cmp.Or(c.Uploads, compression.NewUploads(c.NodeID, nil))
	if c.OutOfService == nil {
		c.OutOfService = func() string { return "" }
	}
	if c.IdleTimeout <= 0 {
		c.IdleTimeout = 75 * time.Second
	}
	lists := cmp.Or(c.MaxLists, 4)
	s := &Server{cfg: c, lists: pause.NewSlots(lists, max(1, lists-1)), jsonMemory: memoryLimiter{projects: map[string]*projectMemory{}}, partedUploads: newPartedUploads(), disks: rawdisk.NewCache()}
	s.disks.OnReuse = c.Observer.BlocksReused
	s.bodies = clientconn.NewBodies(clientconn.PauseLimits{
		PauseAfter: c.StallTimeout, MinRate: int64(c.MinRate),
		MaxPause: cmp.Or(c.PauseTimeout, c.StallTimeout), MaxPaused: cmp.Or(c.MaxPaused, 1000),
	})
	s.connections = clientconn.NewSet(c.MaxConnections, cmp.Or(c.quietTime, defaultQuietTime), c.Log)
	s.ctx = s.connections.Context()
	s.stageHosts = stageHosts{urls: c.GlanceURLs, client: c.GlanceClient, running: map[string]bool{}}
	s.arrivals = newArrivals()
	s.documents = newStaticDocuments(c)
	s.refusedPages.Interval = time.Minute
	var handler fasthttp.RequestHandler
	var expect func(*fasthttp.RequestCtx) int // nil: the client may send its body
	if c.Upstream == nil {
		s.images, handler, expect = registryImages{s}, c.CORS.handle(s.newHandler()), s.handleExpect
	} else {
		s.images, handler = upstreamImages{c.Upstream.Downloads, c.Upstream.Disks}, s.newUpstreamHandler()
	}
	s.http = &fasthttp.Server{
		Handler:       s.noteArrivals(handler),
		ExpectHandler: expect,
		ErrorHandler:  s.respondMalformed,
		ConnState:     s.trackConnection,
		Concurrency:   c.MaxConnections + clientconn.ExtraConnections,

		ReadBufferSize:  maxHeaderSize,
		WriteBufferSize: 4 << 10,
		// This timeout is for headers. Bodies and responses set their own deadlines.
		ReadTimeout: c.HeaderTimeout,
		IdleTimeout: c.IdleTimeout,
		// fasthttp reads the first byte of a body before it calls the handler. The client is
		// not authenticated yet, so it may pause no longer than an idle connection.
		HeaderReceived: func(*fasthttp.RequestHeader) fasthttp.RequestConfig {
			return fasthttp.RequestConfig{ReadTimeout: c.IdleTimeout}
		},

		// With StreamRequestBody, these bytes are read first. So the handler can refuse a request without its body.
		StreamRequestBody:  true,
		MaxRequestBodySize: 1,

		DisablePreParseMultipartForm: true,
		NoDefaultServerHeader:        true,
		NoDefaultContentType:         true,
		SecureErrorLogMessage:        true,
		Logger:                       connectionLogger{c.Log},
	}
	return s, nil
}

func (s *Server) trackConnection(conn net.Conn, state fasthttp.ConnState) {
	switch state {
	case fasthttp.StateNew:
		s.connections.Add(conn)
		s.watchHandshake(conn)
	case fasthttp.StateActive:
		s.connections.SetActive(conn)
		delivery.EndWatch(conn) // the handshake has ended
	case fasthttp.StateIdle:
		s.connections.SetIdle(conn)
		delivery.EndWatch(conn) // the response has ended
	case fasthttp.StateHijacked:
		s.connections.Remove(conn)
	case fasthttp.StateClosed:
		s.connections.Remove(conn)
		s.noteFailedHandshake(conn)
	}
}

// Serve accepts connections until Drain, also on several listeners. The kernel can send files directly (sendfile)
// only if the connections of ln have the methods of net.TCPConn.
func (s *Server) Serve(ln net.Listener) error { return s.connections.Serve(ln, s.http.Serve) }

// MakeRoom ends some idle connections. It returns false if all connections have a request.
func (s *Server) MakeRoom() bool {
	_, hasIdle := s.connections.MakeRoom()
	return hasIdle
}

// EndConnections makes each further response the last one of its connection. The clients then connect again, and a load
// balancer that moves only new connections can send them to another node.
func (s *Server) EndConnections() { s.endsConnections.Store(true) }

// defaultQuietTime is the time without a request after which Drain and MakeRoom close a connection. A client that has
// just got a response may be sending its next request, and could not know whether that request was carried out.
const defaultQuietTime = time.Second

// Drain stops accepting connections, waits for requests until ctx ends, then cuts the others and waits for them.
// The last bytes of responses may still be in the buffers of the kernel; see package delivery.
func (s *Server) Drain(ctx context.Context) error {
	s.EndConnections()
	isEmpty, err := s.connections.Drain(ctx)
	if !isEmpty {
		return err
	}
	s.running.Wait()
	s.bodies.Close()
	s.disks.Close()
	return err
}

// connectionLogger writes the messages of fasthttp at debug level, because each is about a single client.
type connectionLogger struct{ log *slog.Logger }

func (q connectionLogger) Printf(format string, args ...any) {
	q.log.Debug("connection", "event", format, "args", len(args))
}
