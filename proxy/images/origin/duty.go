package origin

import (
	"context"

	"glimpse/registry/image"
)

// Duty says whether this node does the background work for a location, such as audits and hashing.
type Duty int

// The duties, from the weakest to the strongest.
const (
	NoDuty  Duty = iota // other nodes do the work
	StandIn             // the store's zone has no node for the work, and this node has the credentials. The site may be cut off
	OwnDuty             // see IsNear
)

// DutyFor returns the duty of this node for a location.
func (s *Resolver) DutyFor(ctx context.Context, l image.Location) (Duty, error) {
	switch near, err := s.IsNear(ctx, l); {
	case err != nil:
		return NoDuty, err
	case near:
		return OwnDuty, nil
	}
	st := s.stores.Of(l)
	//mutate:replace TestNodeWorksOnlyOnStoresThatItReaches st.Recorded => false
	if st == nil || st.Recorded || st.Unshared || st.Zone == "" || s.cfg.HasNodes == nil || !s.cfg.Near("") {
		return NoDuty, nil
	}
	//mutate:replace TestNodeWorksOnlyOnStoresThatItReaches err != nil => false
	if has, err := s.cfg.HasNodes(ctx, st); has || err != nil {
		return NoDuty, err
	}
	return StandIn, nil
}

// IsFar reports whether a store belongs to another zone, or only other nodes have its credentials.
func (s *Resolver) IsFar(st *Store) bool {
	return st.Recorded || st.Zone != "" && !s.cfg.isNearStore(st)
}
