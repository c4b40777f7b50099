package direct

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Node is a ready member of the cluster.
type Node struct {
	ID, Zone string
	Edge     bool // only its own zone can connect to the node
	Local    bool // the node runs on this machine
}

// Config configures a Service.
type Config struct {
	Rules
	Self, Zone string // id and zone of this node
	// Auth says how this node checks callers. "": it trusts headers, so it redirects nobody.
	Auth string
	// Nodes returns the ready members, possibly with this node.
	Nodes func() []Node
	// Offer returns the offer of this node, with its running downloads as the load.
	Offer func() Offer
	// Ask sends a question to Service.Answer of another node.
	Ask func(ctx context.Context, id string, question []byte) ([]byte, error)
}

// Service redirects downloads, and receives those that other nodes redirect.
type Service struct {
	cfg       Config
	announced *announcements

	redirects, withoutTarget atomic.Int64

	mu    sync.Mutex
	nodes map[string]*nodeState
}

// nodeState is what this node knows about a target beyond its offers. Service.mu guards it.
type nodeState struct {
	// A storm asks for many offers at once, and all would choose the same node. So a choice counts as load until the
	// node has confirmed it.
	chosen, confirmed int
	silentUntil       time.Time
}

// New returns a service.
func New(c Config) *Service {
	return &Service{cfg: c, announced: newAnnouncements(), nodes: map[string]*nodeState{}}
}

// Follows reports whether the program with this User-Agent is known to follow redirects.
func (s *Service) Follows(userAgent string) bool { return s.cfg.Follows(userAgent) }

// Stats counts the results of Choose for clients in the configured networks.
type Stats struct{ Redirects, WithoutTarget int64 }

// Stats returns the counts since the start.
func (s *Service) Stats() Stats { return Stats{s.redirects.Load(), s.withoutTarget.Load()} }

// Download is a request that has come through a trusted proxy.
type Download struct {
	ImageID       string
	Client, Proxy netip.Addr // Proxy has connected to this node
	Plain         bool       // the client is known to use plain HTTP
}

// Target is the node for a download.
type Target struct {
	Endpoint string // scheme, host and port
	Ticket   string // for Service.Arrive of the target
}

const (
	ticketLength = 16
	// maxAsked limits the nodes that are asked at once. The best of a few random nodes is almost as good as the best of all.
	maxAsked = 8
	// maxRounds limits the time of a choice. Further nodes are asked only if the first ones have no offer.
	maxRounds = 3
	// maxDeclines limits how often the announcement of one download is declined.
	maxDeclines = 3
	// answerTime is the time for a node to answer. A silent node is not asked for silenceTime, so that it delays few clients.
	answerTime, silenceTime = 2 * time.Second, 5 * time.Second
)

// candidate is a node that can be asked.
type candidate struct {
	Node
	state     *nodeState
	confirmed int // state.confirmed before the question
	offer     Offer
	endpoint  string
}

// Choose returns the node from which the client should download. Without ok, this node sends the data.
func (s *Service) Choose(ctx context.Context, d Download) (_ Target, ok bool) {
	network, ok := s.cfg.networkOf(d.Client)
	//mutate:replace TestTokenReachesOnlySafeTargets || s.cfg.Auth == "" =>
	//mutate:replace TestClientGetsNodeOfItsZone !ok || => !ok && false ||
	if !ok || s.cfg.Auth == "" {
		return Target{}, false
	}
	sum := sha256.Sum256([]byte(d.Client.String() + " " + d.ImageID))
	ticket := hex.EncodeToString(sum[:ticketLength/2])
	all := s.candidates(network.Zone)
	for some := range slices.Chunk(all[:min(len(all), maxRounds*maxAsked)], maxAsked) {
		var asking sync.WaitGroup
		for _, c := range some {
			asking.Go(func() { s.ask(ctx, c, d, question{Ticket: ticket}) })
		}
		asking.Wait()
		if endpoint := s.announce(ctx, some, d, ticket); endpoint != "" {
			s.redirects.Add(1)
			return Target{endpoint, ticket}, true
		}
	}
	s.withoutTarget.Add(1)
	return Target{}, false
}

// announce announces a download to the best target, and returns its endpoint or "". In a storm, the offers are out of
// date when they arrive, and all nodes choose the same target. So a target declines if it has become busier than the next one.
func (s *Service) announce(ctx context.Context, all []*candidate, d Download, ticket string) (endpoint string) {
	for try := 0; ; try++ {
		c, declineFrom := s.takeBest(all)
		if c == nil {
			return ""
		}
		if try >= maxDeclines {
			declineFrom = 0
		}
		s.ask(ctx, c, d, question{Ticket: ticket, Announce: true, DeclineFrom: declineFrom})
		declined := c.offer.Declined && declineFrom > 0
		s.mu.Lock()
		if declined {
			c.state.chosen--
		} else {
			c.state.confirmed++
		}
		s.mu.Unlock()
		if c.endpoint != "" && !declined {
			return c.endpoint
		}
	}
}

// candidates returns the nodes for the clients of a zone. Among equal offers the first one wins, so each node begins
// the list with itself: else all nodes would send the first clients of a storm to the same target.
func (s *Service) candidates(zone string) (all []*candidate) {
	nodes := s.cfg.Nodes()
	slices.SortFunc(nodes, func(a, b Node) int { return strings.Compare(a.ID, b.ID) })
	self, _ := slices.BinarySearchFunc(nodes, s.cfg.Self, func(n Node, id string) int { return strings.Compare(n.ID, id) })
	s.mu.Lock()
	defer s.mu.Unlock()
	states := make(map[string]*nodeState, len(nodes)) // without the nodes that have left
	for _, n := range slices.Concat(nodes[self:], nodes[:self]) {
		state := cmp.Or(s.nodes[n.ID], &nodeState{})
		states[n.ID] = state
		reachable := n.Zone == zone || zone == "" && (!n.Edge || n.Zone == s.cfg.Zone)
		if reachable && !time.Now().Before(state.silentUntil) {
			all = append(all, &candidate{Node: n, state: state})
		}
	}
	s.nodes = states
	if len(all) > maxAsked {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	return all
}

// ask gets the offer of a node. c.endpoint is "" afterwards if the node is no target for the download.
func (s *Service) ask(ctx context.Context, c *candidate, d Download, q question) {
	s.mu.Lock()
	c.confirmed = c.state.confirmed
	s.mu.Unlock()
	var err error
	if c.ID == s.cfg.Self {
		c.offer = s.offer(q)
	} else if c.offer, err = s.askOther(ctx, c.ID, q); err != nil && ctx.Err() == nil {
		s.mu.Lock()
		c.state.silentUntil = time.Now().Add(silenceTime)
		s.mu.Unlock()
	}
	c.endpoint = ""
	//mutate:replace TestTokenReachesOnlySafeTargets c.offer.Auth == s.cfg.Auth => true
	if err == nil && c.offer.Auth == s.cfg.Auth {
		c.endpoint = c.endpointFor(d)
	}
}

func (s *Service) askOther(ctx context.Context, id string, q question) (o Offer, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	text, err := json.Marshal(q)
	if err == nil {
		text, err = s.cfg.Ask(ctx, id, text)
	}
	if err == nil {
		err = json.Unmarshal(text, &o)
	}
	return o, err
}

// endpointFor returns the address of the node for a download, or "". A client of plain HTTP keeps its scheme if
// possible, because it may not trust the certificate.
func (c *candidate) endpointFor(d Download) string {
	//mutate:true TestTokenReachesOnlySafeTargets
	onSameMachine := c.Local && d.Client.IsLoopback() && d.Proxy.IsLoopback()
	switch {
	//mutate:replace TestTokenReachesOnlySafeTargets d.Plain && =>
	case d.Plain && canConnect(c.offer.HTTP, onSameMachine):
		return "http://" + c.offer.HTTP
	case canConnect(c.offer.HTTPS, onSameMachine):
		return "https://" + c.offer.HTTPS
	}
	return ""
}

// canConnect reports whether an address leads a client to the node, and not to the client's own machine.
func canConnect(address string, onSameMachine bool) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.IsUnspecified() && ip.Zone() == "" && (onSameMachine || !ip.Unmap().IsLoopback())
	}
	name := "." + strings.ToLower(strings.TrimSuffix(host, "."))
	return onSameMachine || !strings.HasSuffix(name, ".localhost")
}

// takeBest returns the target that the client has missed least often, and among those the least busy one, or nil.
// From a load of declineFrom, another target is better; 0: no other one is as good.
func (s *Service) takeBest(all []*candidate) (best *candidate, declineFrom int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	load := func(c *candidate) int { return c.offer.Load + c.state.chosen - c.confirmed }
	targets := slices.DeleteFunc(slices.Clone(all), func(c *candidate) bool { return c.endpoint == "" })
	if len(targets) == 0 {
		return nil, 0
	}
	slices.SortStableFunc(targets, func(a, b *candidate) int { return cmp.Or(a.offer.Missed-b.offer.Missed, load(a)-load(b)) })
	best = targets[0]
	best.state.chosen++
	if len(targets) > 1 && targets[1].offer.Missed == best.offer.Missed {
		declineFrom = load(targets[1]) + 1
	}
	return best, declineFrom
}
