package doctor

import (
	"context"
	"log/slog"
	"slices"
	"sync"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/sending/direct"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// Node is a running node at the moment of a question.
type Node struct {
	Parts
	ID      string
	Config  config.Config                 // of its start
	Latest  config.Config                 // with the changes of reloads
	Load    func() (config.Config, error) // reads the configuration again; may be nil
	Cluster Cluster
	Network *Network // nil: a single node
	// CheckWeight logs a node.weight that does not fit those of the other nodes.
	CheckWeight func(*slog.Logger)
	StartFiles  diagnosis.StartFiles
	// ProbeEndpoints tries the endpoints of Keystone's catalog, which it can read again first. It may be nil.
	ProbeEndpoints func(ctx context.Context, refresh bool) []diagnosis.Endpoint
	// ReloadFailed means that the status has the reason why changes of the file are not in effect.
	ReloadFailed bool

	Targets    []direct.Node // of direct downloads
	Offer      func() direct.Offer
	TLSAddress string // of listen.tls, for redirected clients

	DB        *sqlstore.DB // nil: the node is in front of another Image service, and has no stores
	Stores    []origin.Store
	FindImage FindImage
	Doubts    []registry.DoubtfulDeletion // of the reaper
	Survey    func(context.Context) (consistency.Places, error)
	// HasNodes reports whether a node of the store's zone runs with the store.
	HasNodes func(context.Context, *origin.Store) (bool, error)
}

// Examine runs the checks of the node.
func (n Node) Examine(ctx context.Context) Examination {
	var mu sync.Mutex // an abandoned check can end later
	var working []WorkingStore
	var login Login
	var silent []string
	checks := append(n.commonChecks(n.Latest, func(user identity.Identity) {
		mu.Lock()
		defer mu.Unlock()
		login = Login{Project: user.ProjectDomainID + "/" + user.ProjectName, ProjectID: user.ProjectID}
	}), n.checkNextStart(), n.checkDirect())
	if n.ProbeEndpoints != nil {
		checks = append(checks, n.checkEndpoints())
	}
	if n.Network != nil {
		checks = append(checks, Check{
			Name: "the addresses of the gossip", Kind: UDPBlocked, Remedy: "check the network between the nodes",
			Run: func(ctx context.Context, r *Report) error {
				checkOwnAddress(n.Config, n.Network.Address, r)
				ids := n.Network.check(ctx, r)
				mu.Lock()
				defer mu.Unlock()
				silent = ids
				return nil
			},
		})
	}
	if n.DB != nil {
		checks = append(checks, databaseCheck(n.checkRecords))
		for _, st := range n.Stores {
			checks = append(checks, storeCheck(st.ID, func(ctx context.Context, r *Report) error {
				works, err := n.checkStore(ctx, st, r)
				if mu.Lock(); works {
					working = append(working, WorkingStore{ID: st.ID, Unshared: st.Unshared, Writable: IsWritable(st)})
				}
				mu.Unlock()
				return err
			}))
		}
	}
	report := Run(ctx, CheckTime, checks...)
	mu.Lock()
	defer mu.Unlock()
	return Examination{Report: report, Stores: slices.Clone(working), Login: login, SilentByUDP: silent}
}
