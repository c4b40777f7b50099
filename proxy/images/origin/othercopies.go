package origin

import (
	"context"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

var _ chunk.CopyFinder = (*Reader)(nil)

// OtherCopies returns the copies from which the cache may read an object if its own store delivers too little, in read order.
// A copy in this zone is not among them: readers have taken that copy first, unless it fails or the client prefers another one.
// The usual case needs no database, because the database may be behind the link that the slow transfer fills.
func (rd *Reader) OtherCopies(ctx context.Context, o chunk.Object) (copies []chunk.StoredCopy, err error) {
	//mutate:false TestOnlyProvenCopiesOfOtherZonesReplaceSource
	if !o.Key.IsContent() {
		return nil, nil
	}
	m, first, err := rd.resolver.recallLocations(ctx, o)
	if err != nil || first == nil {
		return nil, err
	}
	for _, l := range rd.resolver.sortLocations(m) {
		if st := rd.stores.Of(l); st != nil && st.ID != first.ID && rd.resolver.distance(st) == otherZone {
			resolve := func(ctx context.Context) (chunk.Object, error) {
				return rd.resolver.sameDataAt(ctx, o, st, objectRef(m.ID, l.ID))
			}
			copies = append(copies, chunk.StoredCopy{Store: st.ID, IsLighter: st.Weight < first.Weight, Resolve: resolve})
		}
	}
	return copies, nil
}

// StoreOf returns the id of the store from which this node has lately read an object, or "". It does no I/O.
func (s *Resolver) StoreOf(o chunk.Object) string {
	imageID, locationID, _ := parseRef(o.Ref) // after an error, the memory has nothing
	if r, _, known := s.recall(imageID, locationID); known && r.Store != nil {
		return r.Store.ID
	}
	return o.OriginStore
}

// recallLocations returns at least the id and the locations of an object's image, and the object's store.
func (s *Resolver) recallLocations(ctx context.Context, o chunk.Object) (image.Image, *Store, error) {
	imageID, locationID, _ := parseRef(o.Ref) // FindLocation reports the error
	r, fresh, known := s.recall(imageID, locationID)
	if known = known && r.siblings != nil; known {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, registryTimeout)
		defer cancel()
	}
	if !known || !fresh {
		if m, l, err := s.FindLocation(ctx, o); err == nil || !known {
			return m, s.stores.Of(l), err
		}
	}
	return image.Image{ID: imageID, Locations: *r.siblings}, r.Store, nil
}

// sameDataAt returns an object for another location. The node that reads the store refuses the object if the location has
// another key, and the manifest replaces the validator.
func (s *Resolver) sameDataAt(ctx context.Context, o chunk.Object, st *Store, ref string) (chunk.Object, error) {
	other := s.placementOn(st, "")
	other.Key, other.Size, other.Ref = o.Key, o.Size, ref
	if !st.Unshared && s.cfg.Share != "off" { // otherwise only the database knows the node or the key
		return other, nil
	}
	m, l, err := s.FindLocation(ctx, other)
	if err != nil {
		return chunk.Object{}, err
	}
	r, err := s.ResolveLocation(ctx, m, l)
	//mutate:false TestCopyWithOtherContentKeyIsRefused
	if err == nil && manifestKey(r.Object.Key) != manifestKey(o.Key) {
		return chunk.Object{}, fmt.Errorf("origin: store %s may have other data: %w", st.ID, chunk.ErrChanged)
	}
	return r.Object, err
}
