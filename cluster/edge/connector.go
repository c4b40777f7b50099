package edge

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
	"golang.org/x/time/rate"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"
)

const (
	announceInterval = 2 * time.Second // between announcements of an edge node
	exchangeInterval = 3 * time.Second // between exchanges of two other nodes
)

// Members is the list of nodes that the gossip maintains.
type Members interface {
	cluster.Members
	GossipMembers() []placement.Node         // including this node
	SetRemoteMembers(nodes []placement.Node) // nodes that don't take part in this gossip
}

// Peers sends requests to other nodes.
type Peers interface {
	// ExchangeMembers sends a member list to a node and returns the node's own list.
	ExchangeMembers(ctx context.Context, n placement.Node, list []byte) ([]byte, error)
	// OpenConn opens a connection to a node. After the request, the connection carries other
	// data.
	OpenConn(ctx context.Context, n placement.Node, path string, a transport.Message) (net.Conn, error)
}

// Config configures a Connector.
type Config struct {
	Members   Members
	Peers     Peers
	ServeConn func(net.Conn)                                      // serves a connection of the peer protocol
	ListNodes func(ctx context.Context) ([]placement.Node, error) // returns the nodes that accept connections, from the database
	Log       *slog.Logger
}

// Connector connects edge zones and the other zones: it maintains the links, and exchanges
// the lists of nodes. Run must be called first.
type Connector struct {
	config      Config
	linkContext context.Context // ends with Close
	cancelLinks context.CancelFunc
	tasks       sync.WaitGroup
	wakeUp      chan struct{} // receives a signal when there is something to announce

	invalidLists atomic.Int64
	logLimiter   *rate.Limiter

	mu          sync.Mutex
	edgeNodes   map[string]edgeNode         // edge nodes of other zones, by id
	remoteNodes map[string][]placement.Node // on an edge node: nodes of the other zones, as each linked node reported them
	outbound    map[string]*link            // on an edge node: its links, by the id of the other node
	inbound     map[string]*yamux.Session   // on other nodes: the links of edge nodes, by the id of the edge node
	failedAt    map[string]time.Time        // time of the last failed attempt to open a link, by node id
	warned      bool                        // a missing link was logged, and no link has succeeded since
	seq         uint32
	closed      bool
}

// New returns a Connector. The caller must call Close.
func New(config Config) *Connector {
	c := &Connector{
		config: config, wakeUp: make(chan struct{}, 1), logLimiter: rate.NewLimiter(rate.Every(time.Minute), 1),
		edgeNodes: map[string]edgeNode{}, remoteNodes: map[string][]placement.Node{},
		outbound: map[string]*link{}, inbound: map[string]*yamux.Session{}, failedAt: map[string]time.Time{},
	}
	c.linkContext, c.cancelLinks = context.WithCancel(context.Background())
	return c
}

// InvalidLists returns the number of invalid member lists that nodes returned.
func (c *Connector) InvalidLists() int64 { return c.invalidLists.Load() }

// Close closes all links and waits for all tasks.
func (c *Connector) Close() {
	c.mu.Lock()
	c.closed = true
	open := slices.Collect(maps.Values(c.inbound))
	c.mu.Unlock()
	c.cancelLinks()
	for _, s := range open {
		s.Close()
	}
	c.tasks.Wait()
}

// Run maintains the links and exchanges lists of nodes until ctx ends.
func (c *Connector) Run(ctx context.Context) {
	stop := c.config.Members.Watch(func(_, _ *placement.Map) { c.wake() })
	defer stop()
	interval := exchangeInterval
	if c.config.Members.Self().Edge {
		interval = announceInterval
	}
	for {
		if c.config.Members.Self().Edge {
			c.openLinks(ctx)
			c.announceSelf(ctx)
		} else {
			c.exchangeWithRandomNode(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-c.wakeUp:
		case <-time.After(interval*3/4 + rand.N(interval/2)):
		}
	}
}

func (c *Connector) wake() {
	pause.Wake(c.wakeUp)
}
