package storage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"glimpse/cluster/ca"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/proxy/images/farstore"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore"
)

// farStores connects package farstore with a node or a command. It is nil if the process uses only its own configuration.
type farStores struct {
	*farstore.Service
	*storeTasks
	owner *Stores
}

// storeTasks is the work that other nodes ask for. It has no operations before OpenOperations.
type storeTasks struct{ admin *Admin }

func (t *storeTasks) DisposeHere(ctx context.Context, up registry.Upload) error {
	return t.admin.Deleter.DisposeHere(ctx, up)
}

func (t *storeTasks) SweepHere(ctx context.Context, store string, idle time.Duration) (registry.Report, error) {
	return t.admin.Deleter.SweepHere(ctx, store, idle)
}

func (t *storeTasks) OpenCopyHere(ctx context.Context, l registry.ImageLocation) (twins.Copy, error) {
	return t.admin.Deleter.Twins().OpenHere(ctx, l)
}

func (t *storeTasks) CheckHere(ctx context.Context, st origin.Store) (farstore.CheckReport, error) {
	return t.admin.CheckStore(ctx, st)
}

// openFarStores decorates the stores of other zones. Trials neither ask for work nor do any.
func (s *Stores) openFarStores() {
	c := s.Config
	//mutate:replace cmd/glimpse/node.TestTrialDoesNoWorkForOtherNodes || c.Trial =>
	//mutate:replace TestOnlyMembersOfAClusterOfferStoreWork !c.IsClustered() => false
	//mutate:replace TestOnlyMembersOfAClusterOfferStoreWork c.Trial => false
	if !c.IsClustered() || c.Trial {
		return
	}
	f := &farStores{storeTasks: &storeTasks{}, owner: s}
	f.Service = farstore.New(farstore.Config{
		Registry: farRegistry{s.DB.Registry, s.DB.Nodes, s.DB.Inventory},
		NodeID:   s.NodeID, Zone: c.Node.Zone, Dial: f.dial, IsMember: f.isMember, Tasks: f.storeTasks,
		SendRate: s.SendRate, IsClient: c.Node.Role == "client", SizeCap: int64(c.API.ImageSizeCap),
		Reader: func() *origin.Reader { return s.source.Load().Reader },
	})
	for i := range s.list {
		f.wrap(&s.list[i])
	}
	s.far = f
}

func (f *farStores) wrap(st *origin.Store) *origin.Store {
	if f != nil {
		st.Backend = f.Wrap(*st)
	}
	return st
}

// StoreWork returns the handler for the calls of other nodes. Without one, the peer server answers 404.
func (s *Stores) StoreWork() transport.StoreWork {
	//mutate:false TestOnlyMembersOfAClusterOfferStoreWork
	//mutate:replace TestOnlyMembersOfAClusterOfferStoreWork s.Config.Node.Role == "client" => false
	if s.far == nil || s.Config.Node.Role == "client" {
		return nil
	}
	return s.far
}

// findNode asks the database, because the gossip may not know a new node yet.
func (f *farStores) findNode(ctx context.Context, id string) (registry.NodeRow, error) {
	rows, err := f.owner.DB.Nodes.LiveNodes(ctx)
	if err != nil {
		return registry.NodeRow{}, err
	}
	//mutate:replace TestStoreWorkTravelsOnlyBetweenRunningNodes r.ID == id => true
	i := slices.IndexFunc(rows, func(r registry.NodeRow) bool { return r.ID == id })
	if i < 0 {
		return registry.NodeRow{}, fmt.Errorf("the node %s does not run", id)
	}
	return rows[i], nil
}

func (f *farStores) isMember(ctx context.Context, id string) bool {
	if n, ok := f.owner.Members.Placement().Node(id); ok {
		//mutate:true cmd/glimpse/node.TestHypervisorMayNotUseStoresOfOtherNodes
		//mutate:true TestOnlyRunningMembersMayAskForStoreWork
		return n.Role != placement.Client
	}
	row, err := f.findNode(ctx, id)
	//mutate:replace TestOnlyRunningMembersMayAskForStoreWork err == nil => (err == nil || true)
	//mutate:replace TestOnlyRunningMembersMayAskForStoreWork placement.Client.String() => "none"
	return err == nil && row.Role != placement.Client.String()
}

// DialWorker implements transport.StoreWork.
func (f *farStores) DialWorker(ctx context.Context, id string) (net.Conn, error) {
	row, err := f.findNode(ctx, id)
	//mutate:false TestStoreWorkTravelsOnlyBetweenRunningNodes
	if err != nil {
		return nil, err
	}
	return f.dial(ctx, row)
}

func (f *farStores) dial(ctx context.Context, worker registry.NodeRow) (net.Conn, error) {
	if dial := f.owner.DialWorker; dial != nil {
		return dial(ctx, ToNode(worker))
	}
	return f.dialThroughNode(ctx, worker)
}

// relayTimeout is enough for the node of a command to connect and to get an answer over a WAN.
const relayTimeout = 12 * time.Second

// dialThroughNode connects a command to a worker through the running node with the same configuration.
func (f *farStores) dialThroughNode(ctx context.Context, worker registry.NodeRow) (net.Conn, error) {
	s := f.owner
	self, err := f.findNode(ctx, s.NodeID)
	if err != nil {
		return nil, fmt.Errorf("a command reaches other zones only while the node of its configuration runs: %w", err)
	}
	var identity *ca.Identity
	if t := s.Config.Cluster.TLS; t.CA != "" {
		identity, err = ca.OpenIdentity(ca.Config{CA: t.CA, Cert: t.Cert, Key: t.Key, Label: s.Config.Cluster.Label, Node: s.NodeID})
		if err != nil {
			return nil, err
		}
	}
	peers := transport.NewClient(transport.ClientConfig{Self: s.NodeID, Identity: identity, Log: s.Log, ConnectTimeout: relayTimeout})
	defer peers.Close() // the connection stays open
	return peers.OpenStoreWork(ctx, ToNode(self), worker.ID)
}

// unattendedPause follows a failure to clean up in stores whose zones have no node. Such a store is often out of reach, and
// its timeouts delay the other work of the reaper.
const unattendedPause = 10 * time.Minute

// ReaperPass returns the pass of a reaper that also cleans up in the stores whose zones have no node.
func (s *Stores) ReaperPass(r *registry.Reaper) func(context.Context) (registry.Report, error) {
	var next time.Time
	return func(ctx context.Context) (registry.Report, error) {
		if periodic.IsRequested(ctx) {
			r.EndPauses()
		}
		//mutate:false TestReaperStandsInForZoneWithoutNodesUntilItFails
		if s.far == nil || time.Now().Before(next) {
			return r.RunOnce(ctx)
		}
		stores, lookupErr := s.far.Unattended(ctx)
		wider := r.Access
		//mutate:delete TestReaperStandsInForZoneWithoutNodesUntilItFails
		wider.Stores = append(slices.Clip(r.Access.Stores), stores...)
		report, err := r.RunWith(ctx, wider)
		//mutate:replace TestReaperStandsInForZoneWithoutNodesUntilItFails err != nil => true
		//mutate:replace TestReaperStandsInForZoneWithoutNodesUntilItFails len(stores) > 0 => true
		if err != nil && len(stores) > 0 {
			next = time.Now().Add(unattendedPause)
		}
		return report, errors.Join(lookupErr, err)
	}
}

// farRegistry implements farstore.Registry.
type farRegistry struct {
	registry.Uploads
	*sqlstore.Nodes
	*sqlstore.Inventory
}
