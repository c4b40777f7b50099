package operations

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Deleter removes images and their data, and what failed uploads have left in the stores. It implements
// registry.Deleter and registry.Assigner.
type Deleter struct {
	// See Config.
	registry      Registry
	resolver      *origin.Resolver
	stores        *origin.Stores
	cache         Cache
	delayedDelete bool
	nodeID        string
	log           *slog.Logger

	twins        *twins.Guard
	series       *deletionSeries
	failedScrubs atomic.Value // of the last run of Scrub
}

// Delete removes the record and then the data. The caller has checked the permission. A
// running upload of the image notices the deletion and removes its own data. If data can't
// be removed now, for example because the store is unreachable, the reaper removes it later.
// In a long series of deletions, the data can go a moment after the answer; see series.go.
func (s *Deleter) Delete(ctx context.Context, m image.Image) error {
	if !m.Protected {
		for _, l := range m.Locations {
			if err := s.checkNotInUse(ctx, m, l); err != nil {
				return err
			}
		}
		if err := s.adoptData(ctx, m, m.Locations...); err != nil {
			return err
		}
	}
	staged := false
	deleted, err := s.registry.Update(ctx, m.ID, func(m *image.Image) error {
		staged = m.Status == image.Uploading
		//mutate:false proxy/api.TestDeleteChecksPermissionAndProtection
		if m.Protected {
			return image.Errorf(image.Forbidden, "Image %s is protected and cannot be deleted.", m.ID)
		}
		//mutate:replace cmd/glimpse/commands.TestDeactivatedImageIsRestoredAsDeactivated m.HasData() => m.Status == image.Active
		if s.delayedDelete && m.HasData() && len(m.Locations) > 0 {
			return m.SetStatus(image.PendingDelete)
		}
		return m.SetStatus(image.Deleted)
	})
	if err != nil || deleted.Status == image.PendingDelete {
		return err
	}
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	if !s.joinSeries(cleanupCtx, deleted) {
		s.deleteAllData(cleanupCtx, deleted, deleted.Locations)
	}
	if staged {
		s.discardStaged(cleanupCtx, deleted.ID)
	}
	return nil
}

// adoptData records the data that a Glance has written. Otherwise it would stay in the store if this
// node failed between the change of the record and the removal of the data.
func (s *Deleter) adoptData(ctx context.Context, m image.Image, locations ...image.Location) error {
	for _, l := range locations {
		if !s.stores.IsReplaceable(m, l) {
			continue
		}
		near, err := s.canRemove(ctx, l)
		if err == nil && near {
			err = s.registry.AdoptObject(ctx, m.ID, s.stores.Of(l).ID, s.resolver.Holder(ctx, m.ID, l), l.URL)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkNotInUse returns an error if the store would refuse to remove the data, for example because volumes are cloned
// from it. Other problems don't prevent the deletion.
func (s *Deleter) checkNotInUse(ctx context.Context, m image.Image, l image.Location) error {
	st := s.stores.Of(l)
	if st == nil || st.ReadOnly || !st.Backend.Caps().InUse {
		return nil
	}
	used, err := backends.InUse(ctx, st.Backend, origin.Locator(m.ID, l))
	switch {
	//mutate:false TestImageInUseIsNotDeleted
	case used:
		return image.Errorf(image.Conflict, "Image %s could not be deleted because it is in use, for example by a volume that was cloned from it.", m.ID)
	case errors.Is(err, backends.ErrUnavailable), ctx.Err() != nil:
		return origin.Unavailable(err)
	}
	return nil
}

// deleteAllData is deleteDataOrDefer for several locations. Those in other zones go at the same time, so that an absent
// site does not use up the time for the others.
func (s *Deleter) deleteAllData(ctx context.Context, m image.Image, locations []image.Location) {
	var far sync.WaitGroup
	defer far.Wait()
	for _, l := range locations {
		if _, ok := asFarStore(s.stores.Of(l)); ok {
			far.Go(func() { s.deleteDataOrDefer(ctx, m, l) })
		} else {
			s.deleteDataOrDefer(ctx, m, l)
		}
	}
}

// deleteDataOrDefer is deleteData, but after an error the reaper tries again.
func (s *Deleter) deleteDataOrDefer(ctx context.Context, m image.Image, l image.Location) {
	if err := s.deleteData(ctx, m, l); err != nil {
		s.leaveToReaper(ctx, m, l, err)
	}
}

// leaveToReaper records data that could not be removed, so that the reaper tries again until it is gone.
func (s *Deleter) leaveToReaper(ctx context.Context, m image.Image, l image.Location, cause error) {
	log := s.log.With("image", m.ID, "location", l.ID, "error", cause)
	st := s.stores.Of(l)
	if st == nil {
		log.Error("the data of a deleted location stays in its store")
		return
	}
	release := s.registry.ReleaseForeign
	if isOwnObject(st, m, l) {
		release = s.registry.ReleaseObject
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	if _, err := release(ctx, m.ID, st.ID, s.resolver.Holder(ctx, m.ID, l), l.URL); err != nil {
		log.Error("the data of a deleted location stays in its store, because it could not be recorded for the reaper", "store", st.ID, "registry_error", err)
		return
	}
	log.Log(ctx, registry.LogLevel(cause), "the data of a deleted location could not be removed: the reaper tries again", "store", st.ID)
}

// deleteData removes the data of a location that has left its record, unless another image uses it.
func (s *Deleter) deleteData(ctx context.Context, m image.Image, l image.Location) error {
	if t, err := s.resolver.ResolveLocation(ctx, m, l); err == nil && !t.Object.Key.IsContent() && s.cache != nil {
		s.cache.Drop(t.Object.Key) // Images with equal content share these chunks, so they are only evicted.
	}
	s.resolver.Forget(l.ID)
	st := s.stores.Of(l)
	if st != nil && st.Backend.Caps().ReadOnly {
		return nil
	}
	ours := st != nil && !st.ReadOnly
	if ours {
		near, err := s.canRemove(ctx, l)
		if err != nil {
			return err
		}
		ours = near
	}
	if ours && isOwnObject(st, m, l) {
		up, err := s.registry.ReleaseObject(ctx, m.ID, st.ID, s.resolver.Holder(ctx, m.ID, l), l.URL)
		if err == nil {
			err = s.dispose(ctx, up)
		}
		return err
	}
	if named, err := s.registry.IsReferenced(ctx, l); err != nil || named {
		return err
	}
	if !ours { // the reaper of a node with write access removes the data
		left, err := s.registry.MarkForDeletion(ctx, m.ID, l)
		if err != nil || left || st != nil && st.ReadOnly {
			return err
		}
		if st == nil {
			return fmt.Errorf("store %s: %w", s.stores.NameOf(l), origin.ErrUnknownStore)
		}
	}
	// As in Glance, the object that a user's location names belongs to the image.
	up, err := s.registry.ReleaseForeign(ctx, m.ID, st.ID, s.resolver.Holder(ctx, m.ID, l), l.URL)
	if err == nil {
		err = s.dispose(ctx, up)
	}
	return err
}

// isOwnObject reports whether the store deletes the object of a location with its own credentials.
func isOwnObject(st *origin.Store, m image.Image, l image.Location) bool {
	at := origin.Locator(m.ID, l)
	return at.IsOwn() && !(at.IsBorrowed() && st.IsFormer(l.URL))
}

// DeleteForeign implements registry.Deleter. It gives up if the store refuses the URL, because its credentials never change.
func (s *Deleter) DeleteForeign(ctx context.Context, up registry.Upload) error {
	st, err := s.writableStore(up.Store, up.Locator)
	if err != nil {
		return err
	}
	err = s.remove(ctx, st, origin.Locator(up.ImageID, up.Location()))
	return s.acceptRefusal(ctx, st, up.ImageID, classifyDeleteError(ctx, err))
}

// acceptRefusal logs the error of a deletion, and returns it only if a later attempt can succeed.
func (s *Deleter) acceptRefusal(ctx context.Context, st *origin.Store, imageID string, err error) error {
	if err == nil || image.KindOf(err) == image.Unavailable || errors.Is(err, backends.ErrInUse) {
		return err
	}
	s.log.ErrorContext(ctx, "the data of a deleted location stays in its store",
		"image", imageID, "store", st.ID, "error", err)
	return nil
}

// hasOtherLogin reports whether an object lies outside the places of a store, with the login of somebody else. Users
// can give such an object the id of their image as its name.
func hasOtherLogin(ctx context.Context, st *origin.Store, at backends.Locator) bool {
	url := secret.Text(at.Reveal())
	namer, ok := backends.As[backends.PlaceNamer](st.Backend)
	if !ok || image.IsWithoutSecret(url) || st.Contains(url) {
		return false
	}
	_, isStores := namer.NamePlace(ctx, at)
	return !isStores
}

// CheckMayDelete returns an error if this node must not ask other services to delete an image's key or staged data. Such a node
// may run on a copy of the database.
func (s *Deleter) CheckMayDelete(ctx context.Context) error { return s.registry.CheckMember(ctx) }

// NoteKeptKey records that the encryption key of a deleted image has stayed, so that the claim can list it.
func (s *Deleter) NoteKeptKey(ctx context.Context, imageID, keyID string) error {
	return s.registry.NoteKeptKey(ctx, imageID, keyID)
}

// remove deletes an object. A missing object is not an error.
func (s *Deleter) remove(ctx context.Context, st *origin.Store, at backends.Locator) error {
	if err := st.Backend.Delete(ctx, at); err != nil && !errors.Is(err, backends.ErrNotFound) {
		return err
	}
	return nil
}

// DeleteLocator implements registry.Deleter.
func (s *Deleter) DeleteLocator(ctx context.Context, store string, at secret.Text) error {
	st, own, err := s.abort(ctx, store, at)
	if err == nil {
		err = classifyDeleteError(ctx, s.remove(ctx, st, own))
	}
	if err == nil || st == nil || errors.Is(err, backends.ErrUnnamedPlace) || !hasOtherLogin(ctx, st, own) {
		return err
	}
	imageID, _, _ := backends.ParseImageKey(origin.ObjectKey(at))
	return s.acceptRefusal(ctx, st, imageID, err)
}

// AbortLocator implements registry.Deleter.
func (s *Deleter) AbortLocator(ctx context.Context, store string, at secret.Text) (complete bool, err error) {
	st, own, err := s.abort(ctx, store, at)
	if err != nil {
		return false, err
	}
	_, err = st.Backend.Stat(ctx, own)
	if errors.Is(err, backends.ErrNotFound) {
		return false, nil
	}
	return err == nil, classifyDeleteError(ctx, err)
}

// abort removes unfinished uploads to a location, so that no writer can complete them afterwards.
func (s *Deleter) abort(ctx context.Context, store string, at secret.Text) (*origin.Store, backends.Locator, error) {
	own := backends.NewLocator(at.Reveal()).AsOwn() // uploads record only own objects
	st, err := s.writableStore(store, at)
	if err != nil {
		return nil, own, err
	}
	if !st.Backend.Caps().Pending || hasOtherLogin(ctx, st, own) || s.skipsAbort(ctx, st, at) {
		return st, own, nil
	}
	err = st.Backend.Abort(ctx, own)
	if errors.Is(err, errors.ErrUnsupported) { // as without the ability Pending; glimpse store check tells the operator
		return st, own, nil
	}
	return st, own, classifyDeleteError(ctx, err)
}

// skipsAbort spares folders and pools an Abort, which lists all their objects. An object that had a location was
// committed, so it has no writer. Other stores list only a prefix, and can find the segments of a deleted object there.
func (s *Deleter) skipsAbort(ctx context.Context, st *origin.Store, at secret.Text) bool {
	id, _, ok := backends.ParseImageKey(origin.ObjectKey(at))
	if !ok || !st.Traits.Folder && !st.Traits.Clones {
		return false
	}
	had, err := s.registry.HadLocation(ctx, id, image.LocationIn(st.ID, at))
	return err == nil && had
}

// writableStore returns the store of an upload's object.
func (s *Deleter) writableStore(store string, at secret.Text) (*origin.Store, error) {
	st := s.stores.Of(image.LocationIn(store, at)) // the record can name the wrong store; see Of
	if st == nil || st.ReadOnly {
		return nil, fmt.Errorf("there is no writable store %q", store)
	}
	return st, nil
}

// classifyDeleteError marks the errors of a store that does not answer, and of an object in use.
func classifyDeleteError(ctx context.Context, err error) error {
	if errors.Is(err, backends.ErrInUse) {
		return image.Wrap(image.Conflict, err, "The image's data is in use.")
	}
	if errors.Is(err, backends.ErrUnnamedPlace) { // the deletion waits until the configuration names the place
		return image.Wrap(image.Conflict, err, "The image's data is outside the places of its store.")
	}
	if err != nil && (errors.Is(err, backends.ErrUnavailable) || ctx.Err() != nil) {
		return origin.Unavailable(err)
	}
	return err
}

// DeleteFromStore removes the copy of an image in one store: first the location, in a transaction that checks that
// another copy remains, then the data. So no location lacks its data. The caller has checked the permission.
func (s *Deleter) DeleteFromStore(ctx context.Context, m image.Image, store string) error {
	st := s.stores.ByID(store)
	if st == nil {
		return image.Errorf(image.Conflict, "The selected store %.64s is not available on this node.", store)
	}
	m, err := s.registry.Get(ctx, m.ID) // the cached record may not contain a new copy yet
	if err != nil {
		return err
	}
	l, err := s.findDeletable(m, st)
	if err != nil {
		return err
	}
	remaining, err := s.resolver.FindOtherCopy(ctx, m, l)
	if err != nil {
		return err
	}
	//mutate:false TestRefusedDeleteFromStoreChangesNothing
	if remaining == 0 {
		return errLast
	}
	// Check that the store answers before anything is changed.
	_, err = st.Backend.Stat(ctx, origin.Locator(m.ID, l))
	if err != nil && !origin.LacksFile(err) {
		return origin.Unavailable(err)
	}
	if remaining, err = s.findProvenCopy(ctx, m, l, remaining); err != nil {
		return err
	}
	known, err := s.loadLocationInfo(ctx, l)
	if err == nil {
		//mutate:delete TestReaperDeletesCopyThatFailedNodeHasRemoved
		err = s.adoptData(ctx, m, l)
	}
	if err != nil {
		return err
	}
	m, err = s.registry.Update(ctx, m.ID, func(m *image.Image) error { return removeLocation(m, l.ID, remaining) })
	if err != nil {
		return err
	}
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	err = s.deleteData(cleanupCtx, m, l)
	if errors.Is(err, backends.ErrInUse) {
		s.restoreLocation(cleanupCtx, m, l, known)
		return image.Wrap(image.Conflict, err, "The image's data could not be deleted because it is in use.")
	}
	if err != nil {
		s.leaveToReaper(cleanupCtx, m, l, err)
	}
	return nil
}

// findDeletable finds the location in the store, with the rules and in the order of Glance.
func (s *Deleter) findDeletable(m image.Image, st *origin.Store) (image.Location, error) {
	if m.Status != image.Active {
		return image.Location{}, image.Errorf(image.Conflict, "It's not allowed to remove image data from store if image status is not 'active'")
	}
	if len(m.Locations) < 2 {
		return image.Location{}, errLast
	}
	for _, l := range m.Locations {
		if origin.IsReadable(l) && s.stores.Of(l) == st {
			return l, nil
		}
	}
	return image.Location{}, image.Errorf(image.NotFound, "Image %s is not stored in store %s.", m.ID, st.ID)
}

var errLast = image.Errorf(image.Forbidden, "Cannot delete image data from the only store containing it. Consider deleting the image instead.")

// removeLocation removes a location from a record if the remaining location still exists.
func removeLocation(m *image.Image, location, remaining int64) error {
	has := func(id int64) bool {
		return slices.ContainsFunc(m.Locations, func(l image.Location) bool { return l.ID == id && origin.IsReadable(l) })
	}
	//mutate:replace TestConcurrentDeletesKeepOneCopy || !has(remaining) =>
	if m.Status != image.Active || !has(location) || !has(remaining) {
		return image.Errorf(image.Conflict, "The image has changed meanwhile: try again.")
	}
	m.Locations = slices.DeleteFunc(m.Locations, func(l image.Location) bool { return l.ID == location })
	return nil
}

// locationInfo is the stored information about the data of a location.
type locationInfo struct {
	pin    registry.Pin
	pinned bool
	hash   registry.VerifiedContent
	hashed bool
}

// Without this information, a restored location would lose its manifest and its mark of damaged data.
func (s *Deleter) loadLocationInfo(ctx context.Context, l image.Location) (k locationInfo, err error) {
	if k.pin, k.pinned, err = s.registry.LoadPin(ctx, l.ID); err == nil {
		k.hash, k.hashed, err = s.registry.VerifiedContent(ctx, l.ID)
	}
	return k, err
}

// restoreLocation restores a location whose data is in use, with the stored information: it gets a new row.
func (s *Deleter) restoreLocation(ctx context.Context, m image.Image, l image.Location, k locationInfo) {
	back := l
	back.ID = 0
	m, err := s.registry.Update(ctx, m.ID, func(m *image.Image) error {
		m.Locations = append(m.Locations, back)
		return nil
	})
	if err != nil {
		s.log.Error("the data of a deleted location is still in use, and the location could not be restored", "image", m.ID, "store", s.stores.NameOf(l), "error", err)
		return
	}
	for _, n := range m.Locations {
		if n.URL != l.URL {
			continue
		}
		if k.pinned {
			k.pin.LocationID = n.ID
			_, err = s.registry.SavePin(ctx, k.pin)
		}
		if err == nil && k.hashed {
			k.hash.LocationID = n.ID
			err = s.registry.SaveContent(ctx, k.hash, nil)
		}
		if err != nil {
			s.log.Warn("the stored information about a location was not saved; it is determined again at the next read", "image", m.ID, "error", err)
		}
	}
}

// DeleteRemoved deletes the data of locations that have left the record. After an error, the reaper tries again.
func (s *Deleter) DeleteRemoved(ctx context.Context, m image.Image, removed []image.Location) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	s.deleteAllData(ctx, m, removed)
}

// discardStaged deletes the staged data of a deleted image. If that fails, the reaper tries again.
func (s *Deleter) discardStaged(ctx context.Context, imageID string) {
	up, err := s.registry.StagedUpload(ctx, imageID)
	if image.KindOf(err) == image.NotFound {
		return
	}
	if err == nil {
		err = s.dispose(ctx, up.Upload)
	}
	if err != nil {
		s.log.Log(ctx, registry.LogLevel(err), "the staged data of a deleted image could not be removed: the reaper tries again", "image", imageID, "error", err)
	}
}

// CheckUnused returns an error unless the store has confirmed that the image's copy has no clones there.
func (s *Deleter) CheckUnused(ctx context.Context, m image.Image, store string) error {
	st := s.stores.ByID(store)
	if st == nil {
		return origin.ErrUnknownStore
	}
	for _, l := range s.stores.In(m, store) {
		switch used, err := backends.InUse(ctx, st.Backend, origin.Locator(m.ID, l)); {
		//mutate:false TestCopyIsUnusedOnlyIfItsStoreSaysSo
		case used:
			return image.Wrap(image.Conflict, backends.ErrInUse, "The image's data is in use.")
		//mutate:false TestCopyIsUnusedOnlyIfItsStoreSaysSo
		case err != nil && !errors.Is(err, backends.ErrNotFound):
			return origin.Unavailable(err)
		}
	}
	return nil
}
