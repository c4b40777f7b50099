package origin

import (
	"context"
	"errors"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// placement returns an object that says only which nodes read a location, and whether this one caches it on disk.
func (s *Resolver) placement(ctx context.Context, st *Store, l image.Location) (chunk.Object, error) {
	node, err := s.fileNode(ctx, st, l)
	return s.placementOn(st, node), err
}

// placementOn is placement for a file in the folder of one node; "": all nodes reach the data. A
// file of another node is worth room on the disk of this one.
func (s *Resolver) placementOn(st *Store, node string) chunk.Object {
	o := chunk.Object{MemoryOnly: st.MemoryOnly, OriginZone: st.Zone}
	if len(*s.stores.known.Load()) > 1 {
		o.OriginStore = st.ID
	}
	if node != "" && s.cfg.Clustered {
		o.OriginNode = node
		o.MemoryOnly = st.NoDiskCache || st.MemoryOnly && node == s.cfg.NodeID
	}
	o.InOwnFolder = o.MemoryOnly && st.isOnOwnDisk() && (o.OriginNode == "" || o.OriginNode == s.cfg.NodeID)
	return o
}

// isOnOwnDisk reports whether a read of the store costs neither a request to a server, nor a share of a limit.
func (st *Store) isOnOwnDisk() bool {
	folder, ok := backends.As[backends.LocalChecker](st.Backend)
	return ok && st.Unshared && !st.Limited && folder.IsLocal()
}

// fileNode returns the node with the file of a location in its folder, or "" if all reach the data or none is noted.
func (s *Resolver) fileNode(ctx context.Context, st *Store, l image.Location) (string, error) {
	if !st.Unshared || !s.cfg.Clustered {
		return "", nil
	}
	return s.cfg.Registry.Holder(ctx, l.ID)
}

// IsOnOtherNode reports whether the file of a location is in the folder of another node.
func (s *Resolver) IsOnOtherNode(ctx context.Context, l image.Location) (bool, error) {
	st := s.stores.Of(l)
	if st == nil {
		return false, nil
	}
	node, err := s.fileNode(ctx, st, l)
	return node != "" && node != s.cfg.NodeID, err
}

// lookTimeout limits HasFile.
const lookTimeout = 2 * time.Second

// HasFile reports whether this node finds the object of a location in a store now.
func (st *Store) HasFile(ctx context.Context, imageID string, l image.Location) bool {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	_, err := backends.WithoutRetries(st.Backend).Stat(ctx, Locator(imageID, l))
	return err == nil
}

// Holder returns the node for the record of a deletion: this node, unless each node has its own folder. Then the
// result can be registry.UnknownNode, because a Glance notes no node for its files.
func (s *Resolver) Holder(ctx context.Context, imageID string, l image.Location) string {
	st := s.stores.Of(l)
	if st == nil || !st.Unshared || !s.cfg.Clustered {
		return s.cfg.NodeID
	}
	if node, err := s.fileNode(ctx, st, l); err == nil && node != "" {
		return node
	}
	//mutate:true cmd/glimpse/node/storage.TestFileOfGlanceGoesOnTheNodeThatHasIt
	if st.HasFile(ctx, imageID, l) {
		return s.cfg.NodeID
	}
	return registry.UnknownNode
}

// IsNear reports whether this node reads and cleans up a location itself. For that, the node must have the store, the store must
// not belong to another zone, and the file must not be on another node.
func (s *Resolver) IsNear(ctx context.Context, l image.Location) (bool, error) {
	if st := s.stores.Of(l); st == nil || !s.cfg.isNearStore(st) {
		return false, nil
	}
	other, err := s.IsOnOtherNode(ctx, l)
	return err == nil && !other, err
}

// isNearStore reports whether this node reads a store itself.
func (c *Config) isNearStore(st *Store) bool {
	//mutate:replace TestNodeWorksOnlyOnStoresThatItReaches !st.Recorded => true
	return !st.Recorded && (st.Unshared || c.Near == nil || c.Near(st.Zone))
}

// Reach returns the stores in which this node can remove the data of failed uploads.
func (s *Resolver) Reach() registry.StoreAccess {
	r := registry.StoreAccess{Node: s.cfg.NodeID, Stores: []string{}}
	for _, st := range s.stores.All() {
		//mutate:false proxy/images/operations.TestReaperSkipsInaccessibleStores
		if st.ReadOnly || !s.cfg.isNearStore(&st) {
			continue
		}
		r.Stores = append(r.Stores, st.ID)
		if st.Unshared && s.cfg.Clustered {
			r.LocalStores = append(r.LocalStores, st.ID)
		}
	}
	return r
}

// LacksFile reports whether this node has no such file, or no such folder. Another node may have it.
func LacksFile(err error) bool {
	return errors.Is(err, backends.ErrNotFound) || errors.Is(err, backends.ErrUnnamedPlace) ||
		errors.Is(err, backends.ErrVacant)
}

// missingHere replaces the error for a file that this node lacks, because another node may have it.
func (s *Resolver) missingHere(st *Store, err error) error {
	if st.Unshared && s.cfg.Clustered && LacksFile(err) {
		return errOnOtherNode
	}
	return err
}

// ToLocalObject returns an object of another node with the fields that each node sets from its own
// configuration. It returns the object unchanged if this node can't find the location now.
func (s *Resolver) ToLocalObject(ctx context.Context, o chunk.Object) chunk.Object {
	imageID, locationID, err := parseRef(o.Ref)
	if err != nil {
		return o
	}
	if r, fresh, _ := s.recall(imageID, locationID); fresh {
		return withPlacement(o, r.Object)
	}
	_, l, err := s.FindLocation(ctx, o)
	if err != nil {
		return o
	}
	st := s.stores.Of(l)
	if st == nil {
		return o
	}
	placement, err := s.placement(ctx, st, l)
	if err != nil {
		return o
	}
	return withPlacement(o, placement)
}

func withPlacement(o, placement chunk.Object) chunk.Object {
	o.MemoryOnly, o.OriginZone, o.OriginNode = placement.MemoryOnly, placement.OriginZone, placement.OriginNode
	o.OriginStore, o.InOwnFolder = placement.OriginStore, placement.InOwnFolder
	return o
}

// IsCurrent reports whether readers still ask for an object by its key, or true if that is unknown now. A private key
// ends with the image or the location, and when the data was hashed or found to be bad.
func (s *Resolver) IsCurrent(ctx context.Context, o chunk.Object) bool {
	if o.Key.IsContent() {
		return true
	}
	_, r, err := s.find(ctx, o)
	switch {
	case err == nil:
		return r.Object.Key == o.Key
	case errors.Is(err, chunk.ErrChanged), errors.Is(err, chunk.ErrNotFound), errors.Is(err, ErrBadData):
		return false
	}
	return image.KindOf(err) != image.NotFound
}
