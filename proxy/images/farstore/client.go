package farstore

import (
	"context"
	"errors"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// clientStore is a store of another zone on a node with the role client. Only InUse travels.
type clientStore struct {
	backends.Store
	far *Store
}

func (s *Service) wrapForClient(st origin.Store) backends.Store {
	if !st.Recorded && st.Zone == s.cfg.Zone {
		return st.Backend
	}
	return clientStore{st.Backend, &Store{Store: st.Backend, service: s, id: st.ID, recorded: st.Recorded}}
}

func (s clientStore) Unwrap() backends.Store { return s.Store }

func (s clientStore) InUse(ctx context.Context, at backends.Locator) (bool, error) {
	return s.far.InUse(ctx, at)
}

// Dispose leaves the object to the reaper of a member, which finds the upload in the database.
func (clientStore) Dispose(context.Context, registry.Upload) error { return nil }

// Sweep uses only the configuration of this node.
func (s clientStore) Sweep(ctx context.Context, idle time.Duration) (registry.Report, error) {
	if s.far.recorded {
		return registry.Report{}, nil
	}
	return s.far.service.cfg.Tasks.SweepHere(ctx, s.far.id, idle)
}

// checkClientCall refuses all calls except the question whether the location of an image is in use.
func (s *Service) checkClientCall(ctx context.Context, q message) error {
	//mutate:false TestClientAsksOnlyWhetherRecordedLocationIsInUse
	if q.Op != opInUse {
		return errors.New("only members of the cluster may use the stores of other nodes")
	}
	recorded, err := s.cfg.Registry.IsReferenced(ctx, image.LocationIn(q.Store, secret.Text(q.At.URL)))
	//mutate:false TestClientAsksOnlyWhetherRecordedLocationIsInUse
	if err == nil && !recorded {
		return errors.New("only members of the cluster may ask about a location that no image has")
	}
	return err
}
