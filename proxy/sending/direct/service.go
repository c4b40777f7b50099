package direct

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/reports/tally"
)

// Node is a member of the cluster.
type Node struct {
	ID, Zone string
	Name     string
	Edge     bool // only its own zone can connect to the node
	Local    bool // the node runs on this machine
	Unready  bool // the node warms up or drains
}

// Link knows what the network link of this node can deliver. No method waits.
type Link interface {
	// Slowdown returns the factor by which a node is slower than the usual one.
	Slowdown(id string) float64
	// IsUncertain reports whether a storm should wait for Measure.
	IsUncertain() bool
	// Measure starts a measurement, unless there is a recent one.
	Measure()
}

// Config configures a Service.
type Config struct {
	Rules
	Self, Zone string // id and zone of this node
	// Auth says how this node checks callers. "": it trusts headers, so it redirects nobody.
	Auth string
	// Nodes returns the members, with this node.
	Nodes func() []Node
	// Offer returns the offer of this node, with its running downloads as the load.
	Offer func() Offer
	// IsAside reports whether this node has stepped aside. It may be nil.
	IsAside func() bool
	// Sends reports whether a download of the image runs on this node. nil: unknown.
	Sends func(imageID string) bool
	Link  Link // nil without a cluster
	// Locate reports whether this node owns the byte at off for its zone, and whether it has this byte in its cache.
	Locate func(d Data, off int64) (owned, cached bool)
	// IsZero reports whether this node knows that the chunk with the byte at off has only zeros.
	IsZero func(d Data, off int64) bool
	// Ask sends a question to Service.Answer of another node.
	Ask func(ctx context.Context, id string, question []byte) ([]byte, error)
	// File keeps the results of earlier redirects. Service.Run writes it.
	File string
	// Tally counts the clients that have arrived here, and those that this node has not redirected. See NewTally.
	Tally *tally.Tally
	Log   *slog.Logger
}

// Service redirects downloads, and receives those that other nodes redirect.
type Service struct {
	cfg    Config
	target target

	redirects, withoutTarget atomic.Int64
	lookups                  chan *tlsAddress

	mu        sync.Mutex
	nodes     map[string]*nodeState
	mistakes  map[netip.Prefix]mistake // the zero prefix stands for downloads whose network is unknown
	addresses map[string]*tlsAddress
}

// New returns a service. A damaged file prevents no start.
func New(c Config) *Service {
	c.Tally, c.Log = cmp.Or(c.Tally, NewTally()), cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	s := &Service{cfg: c, target: target{changed: make(chan struct{}, 1)}, mistakes: map[netip.Prefix]mistake{}}
	s.addresses, s.lookups = map[string]*tlsAddress{}, make(chan *tlsAddress, maxLookups)
	if err := s.load(); err != nil {
		c.Log.Warn("can't read which networks reach this node: direct downloads try it again", "file", c.File, "error", err)
	}
	return s
}

// Stats counts the results of Choose for clients in the configured networks.
type Stats struct{ Redirects, WithoutTarget int64 }

// Stats returns the counts since the start.
func (s *Service) Stats() Stats { return Stats{s.redirects.Load(), s.withoutTarget.Load()} }

// Download is a permitted request for image data.
type Download struct {
	ImageID   string
	Data      Data
	Began     time.Time // when the request has come
	UserAgent string
	Proxy     netip.Addr // has connected to this node
	// Client is the address that X-Forwarded-For names, if any. It proves nothing without ProxyIsTrusted.
	Client         netip.Addr
	ProxyIsTrusted bool
	NoProxies      bool   // the node trusts no proxy at all
	Scheme         string // as a header names it: HTTP, HTTPS or ""
	// Link says that the client gets the target in a link. So it needs to follow no redirect, and comes later or never.
	Link bool
}

// Target is the node for a download.
type Target struct {
	Endpoint string // scheme, host and port
	Ticket   string // for Service.Arrive of the target
}

// Choose returns the node from which the client should download. Without ok, this node sends the data.
func (s *Service) Choose(ctx context.Context, d Download) (t Target, ok bool) {
	if len(s.cfg.Networks) == 0 {
		return Target{}, false
	}
	network, why := s.findNetwork(d)
	if why == (tally.Reason{}) {
		t, why = s.findTarget(ctx, d, network)
	}
	if ctx.Err() == nil {
		d.Client = cmp.Or(d.Client, d.Proxy)
		s.count(d, network, why)
	}
	return t, t != Target{}
}

// findNetwork returns the network of a download that may be redirected, or else the reason.
func (s *Service) findNetwork(d Download) (Network, tally.Reason) {
	network, known := s.cfg.networkOf(d.Client)
	switch {
	//mutate:false cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets
	case !d.Link && !s.cfg.follows(d.UserAgent):
		return Network{}, otherClient
	//mutate:false TestClientGetsNodeOfItsZone
	case d.Client.IsValid() && !known:
		return Network{}, otherNetwork
	//mutate:false TestTokenReachesOnlySafeTargets
	case s.cfg.Auth == "":
		return Network{}, trustedHeaders
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets d.ProxyIsTrusted && =>
	//mutate:replace TestOnlyTrustedProxyNamesClient d.ProxyIsTrusted && =>
	case d.ProxyIsTrusted && known:
		return network, tally.Reason{}
	case d.ProxyIsTrusted:
		return Network{}, noForwardedFor
	case !known && !d.NoProxies:
		return Network{}, notProxied
	case known && d.Proxy.IsLoopback() && !d.Client.IsLoopback() && !s.cfg.Offer().ServesOtherMachines():
		return Network{}, noAddress // trusting this proxy would not help
	}
	return Network{}, untrustedProxy
}
