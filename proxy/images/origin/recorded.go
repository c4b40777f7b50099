package origin

import (
	"context"
	"slices"

	"glimpse/registry/image"
)

// SetRecorded replaces the stores that the nodes have recorded in the database. A configured store hides a recorded one with
// the same id. Callers compare stores by address, so pass the same pointer as long as a store has not changed.
func (s *Stores) SetRecorded(recorded []*Store) {
	var known []*Store
	for i := range s.list {
		known = append(known, &s.list[i])
	}
	for _, st := range recorded {
		//mutate:true TestRecordedStoreReplacesNoConfiguredOne
		if !slices.ContainsFunc(s.list, func(c Store) bool { return c.ID == st.ID }) {
			known = append(known, st)
		}
	}
	s.known.Store(&known)
}

// SetRefresh sets the function that reads the recorded stores again. Call it before the stores are in use.
func (s *Stores) SetRefresh(refresh func(context.Context)) { s.refresh = refresh }

// Known returns the configured stores, and then the recorded ones.
func (s *Stores) Known() (all []Store) {
	for _, st := range *s.known.Load() {
		all = append(all, *st)
	}
	return all
}

// Find is Of, but asks the database before it returns nil. Don't call it in a transaction.
func (s *Stores) Find(ctx context.Context, l image.Location) *Store {
	st, id := s.Of(l), l.Metadata[image.StoreKey]
	if s.refresh == nil || st != nil && (id == "" || st.Traits.Anonymous || s.ByID(id) != nil) {
		return st
	}
	if st != nil { // the id can also be that of a new site with the same path
		if _, wasAsked := s.formerIDs.LoadOrStore(id, nil); wasAsked {
			return st
		}
	}
	s.refresh(ctx)
	return s.Of(l)
}
