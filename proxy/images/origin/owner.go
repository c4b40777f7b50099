package origin

import (
	"cmp"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// match says how well a URL fits a store.
type match int

const (
	noMatch      match = iota
	otherCluster       // only the name of the pool fits
	unconfirmed        // the name of the pool fits, and Ceph has not told its fsid yet
	formerPlace
	currentPlace
)

func (st *Store) match(url secret.Text) match {
	switch {
	case st.Owns == nil || !st.Owns(backends.NewLocator(url.Reveal())):
		return noMatch
	case st.IsFormer(url):
		return formerPlace
	case st.FSID == nil:
		return currentPlace
	case st.FSID.Load() == nil:
		return unconfirmed
	}
	if fsid, _ := image.ParseObject(url).Place(); fsid != *st.FSID.Load() {
		return otherCluster
	}
	return currentPlace
}

// IsFormer reports whether a URL is in a former place of the store.
func (st *Store) IsFormer(url secret.Text) bool {
	return st.Former != nil && st.Former(backends.NewLocator(url.Reveal()))
}

// Contains reports whether a URL certainly names a place of the store.
func (st *Store) Contains(url secret.Text) bool { return st.match(url) >= formerPlace }

// findOwner returns the first store that fits best. isAmbiguous says that a store of another zone fits as well: sites
// often use the same paths and names.
func (s *Stores) findOwner(url secret.Text) (owner *Store, best match, isAmbiguous bool) {
	for _, st := range *s.known.Load() {
		if m := st.match(url); m > best {
			owner, best, isAmbiguous = st, m, false
		} else if m == best && owner != nil && st.Zone != owner.Zone {
			isAmbiguous = true
		}
	}
	return owner, best, isAmbiguous
}

// Owner returns the store whose folder, bucket, container or pool contains the object at a URL, or nil.
func (s *Stores) Owner(url secret.Text) *Store {
	owner, _, _ := s.findOwner(url)
	return owner
}

// Of returns the store of a location, or nil if the store is unknown. The metadata name the store, but the URL
// decides if it is in another one: stores get new ids, and a Glance confuses stores if one's folder or bucket begins
// with that of another. Locations of an old Glance and of the single-store mode have no such metadata.
func (s *Stores) Of(l image.Location) *Store {
	id := l.Metadata[image.StoreKey]
	if id == "" || s.single {
		return cmp.Or(s.Owner(l.URL), s.byScheme(l.URL))
	}
	named := s.ByID(id)
	if named != nil && (named.Owns == nil || named.match(l.URL) >= unconfirmed) {
		return named
	}
	owner, best, isAmbiguous := s.findOwner(l.URL)
	switch {
	case named != nil && best < unconfirmed, named != nil && best == unconfirmed && named.match(l.URL) == otherCluster:
		// After a failover to a mirror, no store has the fsid.
		return named
	//mutate:replace TestLocationFindsItsStoreAfterChanges !isAmbiguous => (!isAmbiguous || true)
	case named != nil, best >= unconfirmed && !isAmbiguous:
		return owner
	}
	if st := s.byScheme(l.URL); st != nil && st.Traits.Anonymous { // such a store has no place
		return st
	}
	return nil
}

func (s *Stores) byScheme(url secret.Text) *Store {
	scheme, _, _ := strings.Cut(url.Reveal(), ":")
	if d := s.ByID(s.defaultID); d != nil && slices.Contains(d.Schemes, scheme) {
		return d
	}
	for _, st := range *s.known.Load() {
		if slices.Contains(st.Schemes, scheme) {
			return st
		}
	}
	return nil
}
