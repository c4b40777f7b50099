package farstore

import (
	"context"
	"net"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Registry is the part of the database that this package uses.
type Registry interface {
	registry.Uploads
	registry.ZonedStores
	LiveNodes(ctx context.Context) ([]registry.NodeRow, error)
	ObjectOwners(ctx context.Context, imageIDs []string) (registry.ObjectOwners, error)
	IsReferenced(ctx context.Context, at image.Location) (bool, error)
}

// Tasks are the calls that need more than a driver. They use the configuration of this node, and ask the database before
// they remove data.
type Tasks interface {
	// DisposeHere removes the object of an ended upload if the database permits it.
	DisposeHere(ctx context.Context, up registry.Upload) error
	// SweepHere removes the unfinished objects of a store that no upload accounts for.
	SweepHere(ctx context.Context, store string, idle time.Duration) (registry.Report, error)
	// OpenCopyHere opens the object of a location for a comparison with its twin.
	OpenCopyHere(ctx context.Context, l registry.ImageLocation) (twins.Copy, error)
	// CheckHere writes, reads and deletes a test object.
	CheckHere(ctx context.Context, st origin.Store) (CheckReport, error)
}

// CheckReport describes a store apart from its errors.
type CheckReport struct {
	Unfinished string   `json:"unfinished"` // the number of unfinished uploads, or "unknown"
	Warnings   []string `json:"warnings"`   // limits of the store that users do not notice
	// Parents is the result of backends.ParentCounter. nil: unknown, or the store has no clones.
	Parents *int `json:"parents,omitempty"`
}

// Config configures a Service.
type Config struct {
	Registry     Registry
	NodeID, Zone string // of this node
	SizeCap      int64  // of an image
	IsClient     bool   // this node runs on a hypervisor
	// Dial returns a connection that the other node passes to Serve.
	Dial func(context.Context, registry.NodeRow) (net.Conn, error)
	// IsMember reports whether a node may send all calls to this one. Nodes on hypervisors may not.
	IsMember func(ctx context.Context, node string) bool
	Tasks    Tasks
	// Origin returns the reader of this node's stores, which is opened after the Service.
	Reader   func() *origin.Reader
	SendRate *pause.Rate // limits the data that other nodes read; may be nil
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
	//mutate:replace TestZoneDecidesWhoWorksOnStore st.Zone == "" => false
	//mutate:replace TestZoneDecidesWhoWorksOnStore st.Unshared => false
	if st.Zone == "" || st.Unshared { // each node has its own folder
		return st.Backend
	}
	if s.cfg.IsClient {
		return s.wrapForClient(st)
	}
	//mutate:true TestZoneDecidesWhoWorksOnStore
	if !st.Recorded {
		s.configured[st.ID] = st
		//mutate:false TestZoneDecidesWhoWorksOnStore
		if st.Zone == s.cfg.Zone {
			return st.Backend
		}
	}
	far := &Store{Store: st.Backend, service: s, id: st.ID, recorded: st.Recorded}
	// The backend of a recorded store lacks the additional interfaces of its driver.
	if st.Recorded && st.Traits.PublicNames {
		far.Store = absentPublisher{far.Store}
	}
	if st.Traits.Clones {
		return directStore{far}
	}
	return far
}

// Unattended returns the writable stores of other zones that this node has in its configuration, and that have no worker.
func (s *Service) Unattended(ctx context.Context) (stores []string, err error) {
	for id, st := range s.configured {
		//mutate:replace TestZoneDecidesWhoWorksOnStore st.Zone == s.cfg.Zone => false
		//mutate:replace TestZoneDecidesWhoWorksOnStore st.ReadOnly => false
		if st.Zone == s.cfg.Zone || st.ReadOnly {
			continue
		}
		workers, err := s.cfg.Registry.StoreWorkers(ctx, id)
		//mutate:false TestZoneDecidesWhoWorksOnStore
		if err != nil {
			return nil, err
		}
		//mutate:true TestZoneDecidesWhoWorksOnStore
		if len(workers) == 0 {
			stores = append(stores, id)
		}
	}
	return stores, nil
}
