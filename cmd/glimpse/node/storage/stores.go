package storage

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync/atomic"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/offline"
	"glimpse/registry/sqlstore"
)

// Process is the node or the command that uses the stores.
type Process struct {
	Config   config.Config
	Log      *slog.Logger
	DB       *sqlstore.DB
	NodeID   string // a command has the id of the node with the same data_dir
	Settings ClusterSettings
	Saved    *offline.Records // keeps what Open reads from the database; may be nil
	// OnClose receives each part when the part has opened. The process closes its parts in reverse order, also after an error.
	OnClose func(func(context.Context) error)

	// Background receives work that runs until the node stops. A command drops this work.
	Background func(func(context.Context))
	// Observe adds the metrics and traces of a node.
	Observe func(id string, store backends.Store) backends.Store

	// Only a node of a cluster sets Members and DialWorker. Open calls neither, because the node joins its cluster later.
	Members    Members
	DialWorker func(context.Context, placement.Node) (net.Conn, error)
	SendRate   *pause.Rate // limits the data that other nodes read; may be nil

	isCommand bool
	looksOnly bool // the stores create no folders, and need no tables of Glimpse
}

// Members are the nodes that the gossip knows.
type Members interface {
	Placement() *placement.Map
	Watch(func(old, now *placement.Map)) (stop func())
}

// Stores are the open image stores of a process. A node in front of another Image service has the zero value: no stores.
type Stores struct {
	Process
	list      []origin.Store        // the configured stores
	index     *origin.Stores        // also has the stores that other nodes have recorded
	places    map[string]open.Place // of the stores with a zone
	far       *farStores
	directory *storeDirectory              // nil: no cluster
	source    atomic.Pointer[origin.Parts] // nil before OpenOrigin
}

func newStores(p Process) *Stores { return &Stores{Process: p, places: map[string]open.Place{}} }

// Open opens the configured stores, and adds those of other zones. OpenOrigin and OpenOperations follow.
func Open(ctx context.Context, p Process) (*Stores, error) {
	s := newStores(p)
	for _, id := range slices.Sorted(maps.Keys(p.Config.Stores)) {
		st, err := s.openStore(ctx, id)
		if err != nil {
			return nil, err
		}
		s.list = append(s.list, st)
	}
	if !p.isCommand {
		s.watchWrites()
	}
	s.openFarStores()
	if err := s.buildIndex(); err != nil {
		return nil, err
	}
	s.learnFSIDs(ctx)
	return s, s.openDirectory(ctx)
}

func (s *Stores) buildIndex() (err error) {
	defaultID, single := s.Config.DefaultStore, s.Config.API.SingleStore && !s.isCommand
	if s.isCommand && !slices.ContainsFunc(s.list, func(st origin.Store) bool { return st.ID == defaultID }) {
		defaultID = "" // this store could not be opened
	}
	s.index, err = origin.NewStores(s.list, defaultID, single)
	return err
}

// All returns the configured stores in the order of their ids.
func (s *Stores) All() []origin.Store { return s.list }

// Index finds the store of a location, also among the stores that other nodes have recorded.
func (s *Stores) Index() *origin.Stores { return s.index }

// Verdicts says which stores are sick. It does no I/O.
func (s *Stores) Verdicts() []origin.Verdict {
	if health := s.health(); health != nil {
		return health.Verdicts()
	}
	return nil
}
