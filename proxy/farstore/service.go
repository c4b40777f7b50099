package farstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/proxy/origin"
	"glimpse/registry"
)

// Registry is the part of the database that this package uses.
type Registry interface {
	registry.Uploads
	registry.ZonedStores
	LiveNodes(ctx context.Context) ([]registry.NodeRow, error)
	ObjectOwners(ctx context.Context, imageIDs []string) (registry.ObjectOwners, error)
}

// Tasks are the calls that need more than a driver. They use the configuration of this node, and ask the database before
// they remove data.
type Tasks interface {
	// DisposeHere removes the object of an ended upload if the database permits it.
	DisposeHere(ctx context.Context, up registry.Upload) error
	// SweepHere removes the unfinished objects of a store that no upload accounts for.
	SweepHere(ctx context.Context, store string, idle time.Duration) (registry.Report, error)
	// CheckHere writes, reads and deletes a test object.
	CheckHere(ctx context.Context, st origin.Store) (CheckReport, error)
}

// CheckReport describes a store apart from its errors.
type CheckReport struct {
	Unfinished string   `json:"unfinished"` // the number of unfinished uploads, or "unknown"
	Warnings   []string `json:"warnings"`   // limits of the store that users do not notice
}

// Config configures a Service.
type Config struct {
	Registry     Registry
	NodeID, Zone string // of this node
	// Dial returns a connection that the other node passes to Serve.
	Dial func(context.Context, registry.NodeRow) (net.Conn, error)
	// IsMember reports whether a node may call this one. Nodes on hypervisors may not.
	IsMember func(ctx context.Context, node string) bool
	Tasks    Tasks
}

// Service sends calls to workers, and answers those of other nodes.
type Service struct {
	cfg        Config
	configured map[string]origin.Store // with a zone, and without the decorator
	partSlots  chan struct{}
}

// New returns a Service without stores.
func New(c Config) *Service {
	return &Service{cfg: c, configured: map[string]origin.Store{}, partSlots: make(chan struct{}, maxPartUploads)}
}

// Wrap returns the backend that this node uses for a store. Wrap all configured stores before the first call of Serve.
func (s *Service) Wrap(st origin.Store) backends.Store {
	if st.Zone == "" || st.Unshared { // each node has its own folder
		return st.Backend
	}
	if !st.Recorded {
		s.configured[st.ID] = st
		if st.Zone == s.cfg.Zone {
			return st.Backend
		}
	}
	far := &Store{Store: st.Backend, service: s, id: st.ID, recorded: st.Recorded}
	// The backend of a recorded store lacks the additional interfaces of its driver.
	if st.Recorded && slices.Contains([]string{"file", "swift", "rbd"}, st.Type) {
		far.Store = absentPublisher{far.Store}
	}
	if st.Type == "rbd" {
		return directStore{far}
	}
	return far
}

// Unattended returns the writable stores of other zones that this node has in its configuration, and that have no worker.
func (s *Service) Unattended(ctx context.Context) (stores []string, err error) {
	for id, st := range s.configured {
		if st.Zone == s.cfg.Zone || st.ReadOnly {
			continue
		}
		workers, err := s.cfg.Registry.StoreWorkers(ctx, id)
		if err != nil {
			return nil, err
		}
		if len(workers) == 0 {
			stores = append(stores, id)
		}
	}
	return stores, nil
}

const (
	// maxTries limits the nodes of a list that one call tries, because each node of an absent site costs a timeout.
	maxTries = 3
	// lookupTimeout limits the search for workers. Without the database, a node can still use its own configuration.
	lookupTimeout = 3 * time.Second
	// A read that fails within nextWorkerTime goes to the next worker. So a store that is silent for all costs only one timeout.
	nextWorkerTime = 10 * time.Second
)

// errNoWorker says that no other node has taken a call. Like an open circuit breaker, it says nothing about a location.
var errNoWorker error = &failure{
	Text: "no node that reaches the store has taken the request", Kinds: []string{"circuit_open", "unavailable"},
}

// begin sends a call to one worker after the other, and returns the first answer. The caller closes the link.
func (s *Store) begin(ctx context.Context, q message) (*link, message, error) {
	q.Store, q.NoRetries, q.Proposed, q.Purpose = s.id, s.noRetries, backends.IsProposedLocation(ctx), backends.PurposeOf(ctx)
	lists := []func(context.Context, string) ([]registry.NodeRow, error){s.service.cfg.Registry.StoreWorkers}
	if s.recorded {
		lists = append(lists, s.service.nodesOfOtherZones)
	}
	last := errors.New("the zone of the store has no running node of this version")
	var unreadable error // the answer of the last worker that could not read the store
	start := time.Now()
	for _, list := range lists {
		limited, cancel := context.WithTimeout(ctx, lookupTimeout)
		nodes, err := list(limited, s.id)
		cancel()
		if err != nil {
			last = err
			break
		}
		for _, n := range chooseNodes(nodes) {
			l, answer, err := s.service.callNode(ctx, n, q)
			switch isRead := q.Op == opStat || q.Op == opOpen; {
			case err != nil:
				last = fmt.Errorf("node %s: %w", n.Name, err)
			//mutate:false TestReadGoesToNextWorker
			case isRead && errors.Is(answer.err(), backends.ErrUnavailable) && time.Since(start) < nextWorkerTime:
				_, unreadable = finish(l, answer, nil)
			default:
				return l, answer, nil
			}
		}
		if unreadable != nil {
			return nil, message{}, unreadable
		}
	}
	if ctx.Err() != nil {
		return nil, message{}, context.Cause(ctx)
	}
	return nil, message{}, fmt.Errorf("store %s: %w: %s", s.id, errNoWorker, last.Error())
}

// chooseNodes spreads the calls over the nodes. Draining nodes come last.
func chooseNodes(nodes []registry.NodeRow) []registry.NodeRow {
	var ready, draining []registry.NodeRow
	for _, i := range rand.Perm(len(nodes)) {
		if nodes[i].State == "draining" {
			draining = append(draining, nodes[i])
		} else {
			ready = append(ready, nodes[i])
		}
	}
	return append(ready, draining...)[:min(len(nodes), maxTries)]
}

// nodesOfOtherZones returns the running nodes outside the zone of a store that have the store in their configuration.
func (s *Service) nodesOfOtherZones(ctx context.Context, store string) ([]registry.NodeRow, error) {
	records, err := s.cfg.Registry.StoreRecords(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := s.cfg.Registry.LiveNodes(ctx)
	return slices.DeleteFunc(nodes, func(n registry.NodeRow) bool {
		return !slices.ContainsFunc(records, func(r registry.StoreRecord) bool {
			return r.Store == store && r.Node == n.ID && r.Live && !r.InZone
		})
	}), err
}

// callNode returns an error unless the node has taken the call. A lost answer does no harm: each first call can be repeated.
func (s *Service) callNode(ctx context.Context, n registry.NodeRow, q message) (*link, message, error) {
	conn, err := s.cfg.Dial(ctx, n)
	if err != nil {
		return nil, message{}, err
	}
	// A writer can still be cancelled after the end of ctx.
	l := newLink(context.WithoutCancel(ctx), conn, callSilence)
	var answer message
	if err = l.send(ctx, q, nil); err == nil {
		answer, err = l.receive(ctx)
	}
	//mutate:false TestDeclinedCallIsNoAnswer
	if err == nil && answer.Declined != "" {
		err = errors.New(answer.Declined)
	}
	if err != nil {
		l.close()
		return nil, message{}, err
	}
	l.silence.Store(int64(transferSilence))
	return l, answer, nil
}
