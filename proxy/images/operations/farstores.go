package operations

import (
	"context"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// farStore is a store of another zone; see package farstore. It reads and writes like any store. But no node removes data on
// the word of another one, so the node that reaches the store also asks the database: in DisposeHere and SweepHere.
type farStore interface {
	Dispose(ctx context.Context, up registry.Upload) error
	Sweep(ctx context.Context, idle time.Duration) (registry.Report, error)
}

func asFarStore(st *origin.Store) (farStore, bool) {
	//mutate:replace TestWorkerDeletesOnlyDataOfDeletedImage st.ReadOnly => false
	if st == nil || st.ReadOnly {
		return nil, false
	}
	return backends.As[farStore](st.Backend)
}

// writesItself reports whether the upload uses this node's own access to the store. Otherwise a node of the store's zone writes.
func (a *attempt) writesItself() bool {
	_, isFar := asFarStore(a.st)
	_, hasWorker := a.out.(backends.RemoteWriter)
	return !isFar || a.out != nil && !hasWorker
}

// canRemove reports whether this node removes the data of a location, itself or through a node of the store's zone.
func (s *Deleter) canRemove(ctx context.Context, l image.Location) (bool, error) {
	if _, ok := asFarStore(s.stores.Of(l)); ok {
		return true, nil
	}
	return s.resolver.IsNear(ctx, l)
}

// dispose deletes the object of an ended upload if the registry permits it.
func (s *Deleter) dispose(ctx context.Context, up registry.Upload) error {
	up, err := s.assignStore(ctx, up)
	if err != nil || up.Node == registry.UnknownNode {
		return err
	}
	if far, ok := asFarStore(s.stores.ByID(up.Store)); ok {
		return far.Dispose(ctx, up)
	}
	_, err = registry.Disposer{Uploads: s.registry, Deleter: s, Access: s.resolver.Reach()}.Dispose(ctx, up)
	return err
}

// DisposeHere deletes the object of an ended upload with the configuration of this node, if the registry permits it.
func (s *Deleter) DisposeHere(ctx context.Context, up registry.Upload) error {
	access := s.resolver.Reach()
	access.Stores = []string{up.Store}
	ctx = registry.WithBulkDeletion(ctx) // the other node may be a scrubber
	_, err := registry.Disposer{Uploads: s.registry, Deleter: s, Access: access}.Dispose(ctx, up)
	return err
}

// SweepHere is Sweep for one store, with the configuration of this node.
func (s *Deleter) SweepHere(ctx context.Context, store string, idle time.Duration) (r registry.Report, err error) {
	//mutate:false TestCopyOfDatabaseDeletesNothing
	if err := s.registry.CheckMember(ctx); err != nil {
		return r, err
	}
	//mutate:replace TestWorkerSweepsOnlyIdleObjectsOfWritableStore !st.ReadOnly => true
	if st := s.stores.ByID(store); st != nil && !st.ReadOnly {
		return s.sweepLocally(ctx, st, idle)
	}
	return r, nil
}
