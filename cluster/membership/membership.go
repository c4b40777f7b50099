package membership

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/loopback"
	"glimpse/registry/base/pause"
)

// Profiles select how fast the cluster detects a failed node.
const (
	LAN   = "lan"   // after about 10 s
	WAN   = "wan"   // after about 40 s
	Local = "local" // after about 4 s; for nodes on one machine
)

const (
	maxLabelBytes          = 64
	defaultKeyPollInterval = 5 * time.Second
	leaveTimeout           = 5 * time.Second
	announceTimeout        = 2 * time.Second
)

// Config describes this node and how it finds the others.
type Config struct {
	// Self is the description that other nodes receive. If an address has no host, they use
	// the host of the gossip address.
	Self      placement.Node
	Bind      string   // IP address and port for gossip, by UDP and TCP
	Advertise string   // address that others use; "": see ChooseAddress
	Label     string   // name of the cluster; messages with another label are rejected
	Trial     bool     // the node gossips only with other trials
	Keyring   string   // file with the gossip keys; "": gossip is not encrypted
	Join      []string // gossip addresses of other nodes: host:port or dns:name:port
	// ListAddresses returns more gossip addresses to join, as host:port. May be nil.
	ListAddresses func(ctx context.Context) ([]string, error)
	Profile       string // "": LAN
	Log           *slog.Logger
	// Guard keeps other accounts out if there is no Keyring. Bind must then be on loopback. May be nil.
	Guard *loopback.Guard
	// Transport replaces UDP and TCP. May be nil.
	Transport memberlist.Transport

	adjust          func(*memberlist.Config) // for tests
	keyPollInterval time.Duration            // for tests; 0: defaultKeyPollInterval
}

// Stats counts the members by state, and the rejected messages by reason.
type Stats struct {
	States       map[string]int // warming, ready, draining or client; includes this node
	WrongLabel   uint64         // messages of other clusters
	NoLabel      uint64         // connections without a label or without any data
	WrongKey     uint64         // messages that no gossip key decrypts
	Malformed    uint64         // messages that can't be parsed
	Overrun      uint64         // messages that were dropped because too many arrived
	DuplicateIDs uint64         // other nodes that use this node's id, and nodes that share an id and an epoch
	InvalidMeta  uint64         // nodes with an invalid description
}

// Members maintains the list of nodes by gossip.
type Members struct {
	config       Config
	instanceName string // name of this node in memberlist
	log          *slog.Logger
	gossipLog    *gossipLog
	keyring      *keyring // nil: gossip is not encrypted
	coordinates  *coordinates
	gossip       *memberlist.Memberlist

	address string // gossip address that others use

	placement atomic.Pointer[placement.Map]
	watchers  cluster.Listeners[[2]*placement.Map]
	changed   chan struct{} // receives a signal when instances or remote changes
	lost      chan struct{} // receives a signal when a member fails

	announcing chan struct{} // holds one value while announceSelf runs

	mu            sync.Mutex
	self          placement.Node
	instances     map[string]instance   // by name in memberlist
	remote        []placement.Node      // known from outside of the gossip, see SetRemoteMembers
	lostAddresses map[string]FailedNode // by gossip address
	otherKeys     map[string]time.Time  // when a join has last failed because of the keys, by gossip address

	closed    atomic.Bool
	stopJoins context.CancelFunc
	joins     sync.WaitGroup
	stop      context.CancelFunc
	tasks     sync.WaitGroup
}

var _ cluster.Members = (*Members)(nil)

// instance is one start of a node. valid is false if its description can't be decoded.
type instance struct {
	node   placement.Node
	valid  bool
	gossip string
}

// instanceName returns the name of one start of a node in memberlist: its id and its epoch.
// If the name were the id alone, memberlist would reject a node that restarts at another
// address until it has detected the failure of the previous start. If two starts run at
// once, the placement uses the later one.
func instanceName(n placement.Node) string {
	return n.ID + "#" + strconv.FormatUint(uint64(n.Epoch), 10)
}

// New starts to gossip and to join other nodes. The caller must call Close.
func New(c Config) (*Members, error) {
	m := &Members{
		config: c, instanceName: instanceName(c.Self), log: c.Log, gossipLog: newGossipLog(c.Log), self: c.Self,
		instances: map[string]instance{}, lostAddresses: map[string]FailedNode{}, changed: make(chan struct{}, 1), lost: make(chan struct{}, 1),
		announcing: make(chan struct{}, 1), otherKeys: map[string]time.Time{},
	}
	mc, err := m.memberlistConfig()
	if err != nil {
		return nil, err
	}
	if m.coordinates, err = newCoordinates(); err != nil {
		return nil, err
	}
	if c.Guard != nil && c.Keyring == "" {
		if mc.Transport, err = newLocalTransport(m, mc); err != nil {
			return nil, fmt.Errorf("gossip on %s: %w", c.Bind, err)
		}
	}
	if m.gossip, err = memberlist.Create(mc); err != nil {
		if local, ok := mc.Transport.(*localTransport); ok {
			err = errors.Join(err, local.Shutdown())
		}
		return nil, fmt.Errorf("gossip on %s: %w", c.Bind, err)
	}
	m.mu.Lock()
	m.address = m.instances[m.instanceName].gossip
	m.mu.Unlock()
	m.updatePlacement()
	ctx, stop := context.WithCancel(context.Background())
	joinCtx, stopJoins := context.WithCancel(ctx)
	m.stop, m.stopJoins = stop, stopJoins
	m.joins.Go(func() { m.joinMissingNodes(joinCtx) })
	m.tasks.Go(func() { m.watchKeys(ctx) })
	m.tasks.Go(func() { m.updatePlacements(ctx) })
	return m, nil
}

func (m *Members) memberlistConfig() (*memberlist.Config, error) {
	c := m.config
	if _, err := encodeMeta(c.Self); err != nil {
		return nil, err
	}
	if len(c.Label) > maxLabelBytes {
		return nil, fmt.Errorf("cluster.label is longer than %d bytes", maxLabelBytes)
	}
	for _, a := range c.Join {
		if err := checkJoinAddress(a); err != nil {
			return nil, err
		}
	}
	mc, err := profileConfig(c.Profile)
	if err != nil {
		return nil, err
	}
	mc.Name, mc.Label = m.instanceName, c.Label
	//mutate:false TestForeignNodesAreRejectedAndLoggedOnce
	if c.Trial {
		mc.Label = cluster.TrialPrefix + c.Label
	}
	mc.Logger = log.New(m.gossipLog, "", 0)
	mc.Delegate, mc.Events, mc.Conflict = (*delegate)(m), (*delegate)(m), (*delegate)(m)
	mc.Ping = (*pingDelegate)(m)
	if mc.BindAddr, mc.BindPort, err = parseIPPort("listen.gossip", c.Bind); err != nil {
		return nil, err
	}
	mc.AdvertisePort = mc.BindPort
	if c.Advertise != "" {
		if _, mc.AdvertisePort, err = parseIPPort("cluster.advertise.gossip", c.Advertise); err != nil {
			return nil, err
		}
	}
	ip, err := ChooseAddress(context.Background(), c)
	if err != nil {
		return nil, err
	}
	mc.AdvertiseAddr = ip.String()
	if c.Keyring != "" {
		if m.keyring, err = openKeyring(c.Keyring); err != nil {
			return nil, err
		}
		mc.Keyring = m.keyring.ring
	}
	mc.Transport = c.Transport
	if c.adjust != nil {
		c.adjust(mc)
	}
	return mc, nil
}

// parseIPPort splits an address for memberlist, which accepts no host names.
func parseIPPort(key, address string) (string, int, error) {
	host, port, err := splitAddress(address)
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w", key, err)
	}
	switch host {
	case "localhost":
		host = "127.0.0.1"
	case "":
		host = "0.0.0.0"
	}
	if _, err := netip.ParseAddr(host); err != nil {
		return "", 0, fmt.Errorf("%s: %q must have an IP address", key, address)
	}
	return host, int(port), nil
}

// profileConfig changes three defaults of memberlist. Probes get more time, because a busy
// node with few processors answers late. Nodes exchange their full state more often, because
// when many nodes start at once, gossip alone does not reach all of them. A node passes news on
// to more nodes at once: the news arrives sooner, and the number of messages stays the same.
func profileConfig(name string) (*memberlist.Config, error) {
	var mc *memberlist.Config
	switch name {
	case LAN, "":
		mc = memberlist.DefaultLANConfig()
		mc.ProbeInterval, mc.ProbeTimeout = 2*time.Second, time.Second
		mc.TCPTimeout, mc.PushPullInterval = 5*time.Second, 10*time.Second
		mc.GossipNodes = 6
	case WAN:
		mc = memberlist.DefaultWANConfig()
		mc.TCPTimeout, mc.PushPullInterval = 10*time.Second, 20*time.Second
	case Local:
		mc = memberlist.DefaultLocalConfig()
		mc.ProbeTimeout, mc.PushPullInterval, mc.RetransmitMult = 500*time.Millisecond, 2*time.Second, 4
	default:
		return nil, fmt.Errorf("cluster.profile: %q is not lan or wan", name)
	}
	return mc, nil
}

// Self returns the current description of this node.
func (m *Members) Self() placement.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if member, ok := m.instances[m.instanceName]; ok && member.valid {
		return member.node // with complete addresses
	}
	return m.self
}

// Placement returns the placement map of all nodes that this node considers alive.
func (m *Members) Placement() *placement.Map { return m.placement.Load() }

// GossipMembers returns the nodes that take part in this gossip, including this one.
func (m *Members) GossipMembers() (nodes []placement.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, member := range m.instances {
		if member.valid {
			nodes = append(nodes, member.node)
		}
	}
	return nodes
}

// SetRemoteMembers sets the nodes that are known from outside of the gossip. The placement
// contains them unless the gossip has a node of the same id.
func (m *Members) SetRemoteMembers(nodes []placement.Node) {
	m.mu.Lock()
	m.remote = nodes
	m.mu.Unlock()
	pause.Wake(m.changed)
}

// Watch calls fn after each change of the placement, one call at a time. One call may cover
// several changes.
func (m *Members) Watch(fn func(old, now *placement.Map)) (stop func()) {
	return m.watchers.Add(func(maps [2]*placement.Map) { fn(maps[0], maps[1]) })
}

// Address returns the gossip address that others use for this node.
func (m *Members) Address() string { return m.address }

// FailedNode is a node that stopped without leaving the cluster.
type FailedNode struct {
	placement.Node
	At time.Time // of the failure
}

// FailedNodes returns the nodes that have failed in the last day and have not returned. A node that has
// failed at several addresses is contained several times.
func (m *Members) FailedNodes() (failed []FailedNode) {
	current := m.Placement()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.lostAddresses {
		if _, alive := current.Node(n.ID); !alive && time.Since(n.At) < lostAddressTTL {
			failed = append(failed, n)
		}
	}
	return failed
}

// NodeCount returns the number of live nodes, including this one.
func (m *Members) NodeCount() int { return len(m.Placement().Nodes()) }

// Stats returns the current counts.
func (m *Members) Stats() Stats {
	n := m.gossipLog.counts()
	s := Stats{
		States:     map[string]int{"warming": 0, "ready": 0, "draining": 0, "client": 0},
		WrongLabel: n[reasonWrongLabel], NoLabel: n[reasonNoLabel], WrongKey: n[reasonWrongKey], Malformed: n[reasonMalformed], Overrun: n[reasonOverrun], DuplicateIDs: n[reasonDuplicateID], InvalidMeta: n[reasonInvalidMeta],
	}
	for _, node := range m.Placement().Nodes() {
		if node.Role == placement.Client {
			s.States["client"]++
		} else {
			s.States[node.State.String()]++
		}
	}
	return s
}

// SetState changes this node's state and announces it. After an error the other nodes learn
// the state with the next exchange of full states. Calls must not overlap.
func (m *Members) SetState(ctx context.Context, s placement.State) error {
	m.mu.Lock()
	m.self.State = s
	m.mu.Unlock()
	return m.announceSelf(ctx)
}

// SetWeight changes this node's share of the extents and announces it, like SetState.
func (m *Members) SetWeight(ctx context.Context, weight int64) error {
	m.mu.Lock()
	changed := m.self.Weight != weight
	m.self.Weight = weight
	m.mu.Unlock()
	if !changed {
		return nil
	}
	return m.announceSelf(ctx)
}

// announceSelf sends the current description of this node to the others.
func (m *Members) announceSelf(ctx context.Context) error {
	select { // Overlapping calls could send the older description with the later sequence number.
	case m.announcing <- struct{}{}:
		defer func() { <-m.announcing }()
	case <-ctx.Done():
		return fmt.Errorf("announcing the state of this node: %w", context.Cause(ctx))
	}
	if m.closed.Load() {
		return nil
	}
	if err := m.gossip.UpdateNode(remainingTime(ctx, announceTimeout)); err != nil {
		return fmt.Errorf("announcing the state of this node: %w", err)
	}
	return nil
}

// remainingTime returns the time until the deadline of ctx, but at most limit.
func remainingTime(ctx context.Context, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end))
	}
	return max(limit, time.Millisecond) // memberlist treats 0 as no timeout
}

// Leave announces that this node leaves, so that others don't wait for it to fail. Call it
// before Close.
func (m *Members) Leave(ctx context.Context) error {
	m.stopJoins()
	m.joins.Wait()
	// The other nodes don't try to reach a draining node again after it left.
	err := m.SetState(ctx, placement.Draining)
	return errors.Join(err, m.gossip.Leave(remainingTime(ctx, leaveTimeout)))
}

// Close stops all work without telling the other nodes. It waits for running attempts to
// join. The last probe of memberlist may end some seconds later.
func (m *Members) Close() {
	if m.closed.Swap(true) {
		return
	}
	m.stop()
	m.gossipLog.closed.Store(true)
	if err := m.gossip.Shutdown(); err != nil {
		m.log.WarnContext(context.Background(), "gossip did not stop", "error", err)
	}
	m.joins.Wait()
	m.tasks.Wait()
}

func (m *Members) updatePlacements(ctx context.Context) {
	for {
		select {
		case <-m.changed:
			m.updatePlacement()
		case <-ctx.Done():
			return
		}
	}
}

// updatePlacement replaces the placement if the nodes have changed. Calls must not overlap.
func (m *Members) updatePlacement() {
	m.mu.Lock()
	nodes := make([]placement.Node, 0, len(m.instances)+len(m.remote))
	seen := map[string]bool{}
	for _, member := range m.instances {
		if member.valid {
			nodes = append(nodes, member.node)
			seen[member.node.ID] = true
		}
	}
	for _, n := range m.remote {
		if !seen[n.ID] {
			nodes = append(nodes, n)
		}
	}
	m.mu.Unlock()
	old := m.placement.Load()
	now := placement.New(nodes, old)
	if old != nil && slices.Equal(old.Nodes(), now.Nodes()) {
		return
	}
	m.placement.Store(now)
	if old != nil {
		m.watchers.Notify([2]*placement.Map{old, now})
	}
}
