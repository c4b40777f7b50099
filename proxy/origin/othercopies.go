package origin

import (
	"context"
	"fmt"

	"glimpse/cachestore/chunk"
)

var _ chunk.CopyFinder = (*Source)(nil)

// OtherCopies returns the copies from which the cache may read an object if its own store delivers too little, in read order.
// A copy in this zone is not among them: readers have taken that copy first, unless it fails or the client prefers another one.
func (s *Source) OtherCopies(ctx context.Context, o chunk.Object) (copies []chunk.StoredCopy, err error) {
	m, first, err := s.FindLocation(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, l := range s.sortLocations(m) {
		st := s.stores.Of(l)
		if st == nil || st == s.stores.Of(first) || s.distance(st) != otherZone {
			continue
		}
		resolve := func(ctx context.Context) (chunk.Object, error) {
			r, err := s.ResolveLocation(ctx, m, l)
			//mutate:false TestOnlyProvenCopiesOfOtherZonesReplaceSource
			if err == nil && (!r.Hashed || manifestKey(r.Object.Key) != manifestKey(o.Key)) {
				return chunk.Object{}, fmt.Errorf("origin: store %s may have other data: %w", st.ID, chunk.ErrChanged)
			}
			return r.Object, err
		}
		copies = append(copies, chunk.StoredCopy{Store: st.ID, IsLighter: st.Weight < s.stores.weight(first), Resolve: resolve})
	}
	return copies, nil
}
