package operations

import (
	"context"
	"slices"
	"sync"
	"time"

	"glimpse/registry"
)

// The rules for zones, read-only stores and the folders of single nodes use the store and the node of an upload. So a
// node corrects these two fields before a deletion.

// searchTime limits the search for the files of one call of Assign, so that a silent folder does not stop the reaper.
const searchTime = 5 * time.Second

// The reaper finds Assign through a type assertion, so it would skip a changed method without an error.
var _ registry.Assigner = (*Deleter)(nil)

// Assign implements registry.Assigner.
func (s *Deleter) Assign(ctx context.Context, waiting []registry.Upload, access registry.StoreAccess) (int, error) {
	search, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	nodes := sync.OnceValues(func() ([]registry.NodeRow, error) { return s.registry.LiveNodes(ctx) })
	assigned := 0
	for _, up := range waiting {
		next, err := s.withCurrentStore(up, nodes)
		if err != nil {
			return assigned, err
		}
		if up.Node == registry.UnknownNode && slices.Contains(access.LocalStores, next.Store) &&
			s.stores.ByID(next.Store).HasFile(search, up.ImageID, up.Location()) {
			next.Node = s.nodeID
		}
		if next == up || !access.CanDelete(next) {
			continue
		}
		if err := s.registry.AssignUpload(ctx, up, next.Store, next.Node); err != nil {
			return assigned, err
		}
		assigned++
	}
	return assigned, nil
}

// withCurrentStore returns the upload with the id of the store that contains its object. An id that only other nodes
// know is no former id: their store can be another one with the same path.
func (s *Deleter) withCurrentStore(
	up registry.Upload, nodes func() ([]registry.NodeRow, error),
) (registry.Upload, error) {
	st, named := s.stores.Of(up.Location()), s.stores.ByID(up.Store)
	if st == nil || !st.Contains(up.Locator) || named != nil && named.Contains(up.Locator) {
		return up, nil
	}
	if named == nil {
		hasID := func(n registry.NodeRow) bool { return n.ID != s.nodeID && slices.Contains(n.Stores, up.Store) }
		//mutate:replace cmd/glimpse/node/storage.TestDeletionWaitsForNodeWithItsStoreID (live, => (live[:0],
		if live, err := nodes(); err != nil || slices.ContainsFunc(live, hasID) {
			return up, err
		}
	}
	up.Store = st.ID
	return up, nil
}

// assignStore corrects the store of one upload.
func (s *Deleter) assignStore(ctx context.Context, up registry.Upload) (registry.Upload, error) {
	next, err := s.withCurrentStore(up, func() ([]registry.NodeRow, error) { return s.registry.LiveNodes(ctx) })
	if err != nil || next == up {
		return up, err
	}
	return next, s.registry.AssignUpload(ctx, up, next.Store, next.Node)
}
