package sqlstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// CompleteUpload changes the image from saving to active and stores the results of the upload.
func (db *Uploads) CompleteUpload(ctx context.Context, token string, a registry.Activation) (image.Image, error) {
	return db.completeUpload(ctx, "activate", token, image.Saving, a, func(m *image.Image) error {
		m.SetVerifiedHash(a.VerifiedHash)
		if err := m.SetStatus(image.Active); err != nil {
			return err
		}
		describeData(m, a)
		m.Locations = append(m.Locations, newLocation(a, string(image.Active)))
		return nil
	})
}

// CompleteImport stores the results of an upload for an image with the status importing.
func (db *Uploads) CompleteImport(ctx context.Context, token string, a registry.Activation, fn func(*image.Image) error) (image.Image, error) {
	return db.completeUpload(ctx, "complete import", token, image.Importing, a, fn)
}

// completeUpload ends a live upload to an image with the given status. fn adds the location.
func (db *Uploads) completeUpload(ctx context.Context, op, token string, status image.Status, a registry.Activation, fn func(*image.Image) error) (stored image.Image, err error) {
	if err := checkActivation(a); err != nil {
		return stored, err
	}
	err = db.withLockedUpload(ctx, op, token, func(w *writer, at lockedUpload, old *record) (err error) {
		//mutate:replace TestConformance/sqlite/.*uploads !at.isLive() || !at.newest || =>
		if old == nil || !at.isLive() || !at.newest || old.Status != status {
			return errUploadOver()
		}
		if err := w.extendTaskLease(registry.TaskLeaseOf(ctx)); err != nil {
			return err
		}
		//mutate:false proxy/images/operations.TestPropertyThatArrivesDuringUploadKeepsTheFile
		if a.Converted.IsDisk() { // the properties may have changed during the upload
			if err := old.CheckMayChange(); err != nil {
				return err
			}
		}
		if status == image.Importing {
			w.place = w.findPlace(old.ID, at.Store)
		}
		if stored, err = w.addLocation(old, a, fn); err != nil {
			return err
		}
		if err := w.markRemoved(old, stored); err != nil {
			return err
		}
		if c := a.Converted; c != nil && c.Upload != "" { // permits to delete the original data
			original, err := w.loadUpload(c.Upload, true)
			if err != nil {
				return err
			}
			w.setUploadState(original, registry.UploadFailed)
		}
		//mutate:false proxy/images/operations.TestHashesFollowUpload
		if a.HashLater {
			w.addHashJob(old.ID, 0)
		}
		w.settleName(&at, newLocation(a, ""))
		w.setUploadState(at, registry.UploadDone)
		return nil
	})
	return stored, err
}

// addLocation changes the image with fn, and stores what is known about the location that fn adds.
func (w *writer) addLocation(old *record, a registry.Activation, fn func(*image.Image) error) (image.Image, error) {
	stored, err := w.changeImage(old, fn)
	for _, l := range stored.Locations {
		if !slices.ContainsFunc(old.Locations, func(before image.Location) bool { return before.ID == l.ID }) {
			w.facts().insertLocationData(l.ID, a)
		}
	}
	return stored, err
}

// CompleteCopy ends a successful copy and adds its location to the image.
func (db *Uploads) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (stored image.Image, err error) {
	if err := registry.CheckText("Node", holder, 255); err != nil {
		return stored, err
	}
	err = db.withLockedUpload(ctx, "adopt", token, func(w *writer, at lockedUpload, old *record) (err error) {
		if old == nil || !at.isLive() {
			return errUploadOver()
		}
		//mutate:delete proxy/images/importing.TestStoresKeepTheOrderOfTheRequest
		w.place = w.findPlace(old.ID, at.Store)
		stored, err = w.changeImage(old, fn)
		w.settleName(&at, stored.Locations...)
		for _, l := range stored.Locations {
			if l.URL == at.Locator {
				w.facts().insertHolder(l.ID, holder)
			}
		}
		w.setUploadState(at, registry.UploadDone)
		return err
	})
	return stored, err
}

// ReplaceLocation replaces a damaged object. The old one becomes that of an upload with a long lease, for the reaper.
func (db *Uploads) ReplaceLocation(ctx context.Context, up registry.Upload, old image.Location, a registry.Activation) (stored image.Image, err error) {
	if err := checkActivation(a); err != nil {
		return stored, err
	}
	err = db.withLockedUpload(ctx, "replace location", up.Token, func(w *writer, at lockedUpload, before *record) (err error) {
		if before == nil || !at.isLive() {
			return errUploadOver()
		}
		if stored, err = w.addLocation(before, a, func(m *image.Image) error { return replaceLocation(m, old, a) }); err != nil {
			return err
		}
		switch {
		case old.ID == 0:
		case before.Status == image.Importing: // nobody has downloaded the object
			_, err = w.releaseObject(at.ImageID, at.Store, at.Node, old.URL)
		default:
			//mutate:replace proxy/services/auditing.TestDamagedObjectIsReplaced registry.DamagedObjectAge => 0*registry.DamagedObjectAge
			err = w.leaseObject(at.Upload, old, registry.DamagedObjectAge)
		}
		w.settleName(&at, newLocation(a, ""))
		w.setUploadState(at, registry.UploadDone)
		return err
	})
	return stored, err
}

// leaseObject keeps the object at a location for some time. The upload up has replaced it.
func (w *writer) leaseObject(up registry.Upload, at image.Location, age time.Duration) error {
	replaced, err := w.releaseObject(up.ImageID, up.Store, up.Node, at.URL)
	if err != nil {
		return err
	}
	w.Exec("UPDATE glimpse_uploads SET state = 'live', lease_until = "+w.db.dialect.CurrentTime()+" + ? WHERE token = ?", age.Microseconds(), replaced.Token)
	// The end of this lease is the reason to delete the object, so no further time must pass.
	w.kept().saveKept(keptObject{token: replaced.Token, expired: true, completeSince: 1})
	return nil
}

func replaceLocation(m *image.Image, old image.Location, a registry.Activation) error {
	if old.ID == 0 {
		//mutate:false TestConformance/sqlite/conversions
		if m.Size != nil && *m.Size != a.Size {
			return image.Errorf(image.Conflict, "The image has other data now.")
		}
		m.Locations = append(m.Locations, newLocation(a, string(image.Active)))
		return nil
	}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == old.ID && l.MayShareObject(old) })
	//mutate:replace TestConformance/sqlite/uploads i < 0 => false
	if i < 0 {
		return image.Errorf(image.Conflict, "The image no longer has the location.")
	}
	m.Locations[i] = newLocation(a, old.Status)
	return nil
}

// ReplaceData replaces all locations of an image by those of converted copies.
func (db *Uploads) ReplaceData(ctx context.Context, copies []registry.ConvertedCopy) (stored image.Image, err error) {
	for _, c := range copies {
		if err := checkActivation(c.Activation); err != nil {
			return stored, err
		}
	}
	err = db.withLockedUpload(ctx, "replace data", copies[0].Token, func(w *writer, _ lockedUpload, old *record) (err error) {
		if old == nil {
			return errUploadOver()
		}
		if stored, err = w.changeImage(old, func(m *image.Image) error { return replaceData(m, copies) }); err != nil {
			return err
		}
		for _, c := range copies {
			if err := w.endConvertedCopy(stored, c); err != nil {
				return err
			}
		}
		w.movePlacesToEnd(old.ID)
		return nil
	})
	return stored, err
}

func replaceData(m *image.Image, copies []registry.ConvertedCopy) error {
	isReplaced := func(l image.Location) bool {
		return slices.ContainsFunc(copies, func(c registry.ConvertedCopy) bool { return c.Old.ID == l.ID && c.Old.MayShareObject(l) })
	}
	replacing := slices.DeleteFunc(slices.Clone(copies), func(c registry.ConvertedCopy) bool { return c.Old.ID == 0 })
	//mutate:false TestConformance/sqlite/conversions
	if len(m.Locations) != len(replacing) || slices.ContainsFunc(m.Locations, func(l image.Location) bool { return !isReplaced(l) }) {
		return image.Errorf(image.Conflict, "The locations of the image have changed meanwhile.")
	}
	if err := cmp.Or(registry.CheckCopyable(*m), m.CheckMayChange()); err != nil {
		return err
	}
	describeData(m, copies[0].Activation)
	m.Locations = nil
	for _, c := range copies {
		l := newLocation(c.Activation, string(image.Active))
		l.Metadata = map[string]string{} // users can add their own to a location
		maps.Copy(l.Metadata, c.Old.Metadata)
		maps.Copy(l.Metadata, c.Metadata)
		m.Locations = append(m.Locations, l)
	}
	for _, c := range copies {
		if c.Change == nil {
			continue
		}
		if err := c.Change(m); err != nil {
			return err
		}
	}
	return nil
}

// endConvertedCopy stores what is known about the new location of a copy, and keeps the old object for some time.
func (w *writer) endConvertedCopy(m image.Image, c registry.ConvertedCopy) error {
	up, err := w.loadUpload(c.Token, true)
	if err != nil || !up.isLive() || up.ImageID != m.ID {
		return cmp.Or(err, errUploadOver())
	}
	for _, l := range m.Locations {
		if l.URL == c.URL {
			w.facts().insertLocationData(l.ID, c.Activation)
		}
	}
	if c.Old.ID != 0 {
		//mutate:replace proxy/images/operations.TestFormerFileStaysWhileDeletedImageIsHeld registry.ReplacedDataAge => -registry.ReplacedDataAge
		err = w.leaseObject(up.Upload, c.Old, registry.ReplacedDataAge)
	}
	w.settleName(&up, newLocation(c.Activation, ""))
	w.setUploadState(up, registry.UploadDone)
	return err
}

// checkActivation returns an Invalid error if Glimpse's tables can't store the results.
func checkActivation(a registry.Activation) error {
	return cmp.Or(registry.CheckText("Validator", a.Validator, 1024), registry.CheckText("Node", a.Node, 255), registry.CheckText("Key", a.Key, 255),
		registry.CheckText("Hash", a.HashValue, 128), registry.CheckText("Hash algorithm", a.HashAlgo, 64))
}

// describeData changes the sizes, hashes and format of an image.
func describeData(m *image.Image, a registry.Activation) {
	m.Size, m.VirtualSize = &a.Size, a.VirtualSize
	a.Converted.Apply(m)
	if !a.HashLater {
		m.Checksum, m.HashAlgo, m.HashValue = &a.Checksum, &a.HashAlgo, &a.HashValue
	}
}

func newLocation(a registry.Activation, status string) image.Location {
	return image.Location{URL: a.URL, Metadata: maps.Clone(a.Metadata), Status: status}
}

// insertLocationData stores the hash, manifest, pin and holder of a new location.
func (w locationFacts) insertLocationData(location int64, a registry.Activation) {
	if a.HashValue != "" || a.Key != "" { // otherwise it is a copy of data that Glimpse has not hashed yet
		w.insertContent(registry.VerifiedContent{LocationID: location, Algo: a.HashAlgo, Hash: a.HashValue, Size: a.Size, Key: a.Key}, a.Segments)
	}
	w.insertPin(registry.Pin{LocationID: location, Size: a.Size, Validator: a.Validator})
	w.insertHolder(location, a.Node)
}

func (w locationFacts) insertHolder(location int64, node string) {
	if node != "" {
		w.bindLocation(location, "")
		w.Exec(w.db.dialect.InsertIgnore()+" glimpse_location_node (location_id, node) VALUES (?, ?)", location, node)
	}
}
