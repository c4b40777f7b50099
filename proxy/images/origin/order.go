package origin

import (
	"cmp"
	"slices"

	"glimpse/registry/image"
)

// InReadOrder returns the readable locations in the order in which this node reads them. Callers of the API see another order,
// which is the same on all nodes; see Stores.ByWeight.
func (s *Resolver) InReadOrder(m image.Image) []image.Location { return s.sortLocations(m) }

// sortLocations sorts locations for reading: preferred stores, then by distance and weight, and last those that have just failed.
func (s *Resolver) sortLocations(m image.Image, prefer ...string) []image.Location {
	list := s.stores.ByWeight(m)
	rank := func(l image.Location) int {
		st := s.stores.Of(l)
		if st == nil {
			return len(prefer) + otherZone
		}
		if i := slices.Index(prefer, st.ID); i >= 0 {
			return i
		}
		return len(prefer) + s.distance(st)
	}
	slices.SortStableFunc(list, func(a, b image.Location) int { return cmp.Compare(rank(a), rank(b)) })
	var failed []image.Location
	list = slices.DeleteFunc(list, func(l image.Location) bool {
		if s.health.hasJustFailed(l.ID) || len(m.Locations) > 1 && s.health.isSilent(s.stores.Of(l), Locator(m.ID, l)) {
			failed = append(failed, l)
			return true
		}
		return false
	})
	return append(list, failed...)
}

// The distances of stores.
const (
	ownZone    = iota
	otherZone  // or no zone
	absentZone // no node of the zone runs, so the site may be cut off
)

func (s *Resolver) distance(st *Store) int {
	switch {
	case st.Zone == "" || s.cfg.Near == nil:
		return otherZone
	case s.cfg.Near(st.Zone):
		return ownZone
	case s.cfg.IsZoneRunning != nil && !s.cfg.IsZoneRunning(st.Zone):
		return absentZone
	}
	return otherZone
}

// isLastResort reports whether a store has running nodes in another zone. The cache asks this node for its data only after these
// nodes have failed.
func (s *Resolver) isLastResort(st *Store) bool {
	return st.Zone != "" && s.cfg.IsZoneRunning != nil && s.cfg.Near != nil && !st.Unshared && s.distance(st) == otherZone
}
