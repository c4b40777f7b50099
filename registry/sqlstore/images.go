package sqlstore

import (
	"cmp"
	"context"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// Get returns an image that is not deleted.
func (db *Images) Get(ctx context.Context, id string) (image.Image, error) {
	return db.get(ctx, id, nil)
}

// GetWithoutTags is Get without the tags.
func (db *Images) GetWithoutTags(ctx context.Context, id string) (image.Image, error) {
	return db.get(ctx, id, new(string)) // no tag is empty
}

func (db *Images) get(ctx context.Context, id string, onlyTag *string) (image.Image, error) {
	defer db.pool.Observe("get")()
	found, err := db.loadOne(ctx, db.pool, id, onlyTag)
	if err != nil {
		return image.Image{}, db.pool.Wrap(ctx, "get", err)
	}
	if found.deleted {
		return image.Image{}, notFound(id)
	}
	return found.Image, nil
}

// loadOne returns an image that may be deleted, or NotFound.
func (db *core) loadOne(ctx context.Context, q engine.Querier, id string, onlyTag *string) (*record, error) {
	if registry.CheckText("id", id, engine.IDLength) != nil {
		return nil, notFound(id)
	}
	found, _, err := db.loadWithin(ctx, q, recordQuery{ids: []string{id}, onlyTag: onlyTag})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, notFound(id)
	}
	return found[0], nil
}

// Create stores a new image. It returns Conflict if the id is taken.
func (db *Images) Create(ctx context.Context, m image.Image) (image.Image, error) {
	if err := registry.CheckStorable(m); err != nil {
		return image.Image{}, err
	}
	var stored image.Image
	err := db.write(ctx, "create", func(w *writer) error {
		args := append(append([]any{m.ID}, columnValues(m)...), w.TimeText(), w.TimeText())
		w.ExecUnique("Image ID "+m.ID+" already exists!",
			"INSERT INTO images (id, "+strings.Join(imageColumns, ", ")+", created_at, updated_at, deleted) VALUES ("+engine.Placeholders(len(args))+", 0)", args...)
		w.updateChildren(&record{ID: m.ID}, m)
		w.incrementVersion(m.ID)
		found, err := db.loadOne(ctx, w, m.ID, nil)
		if err != nil {
			return err
		}
		stored = found.Image
		w.addEvents(db.config.Events.ImageChanged(nil, stored))
		return nil
	})
	return stored, err
}

// Update calls fn with the record and writes the changes. A deleted image is returned with DeletedAt.
func (db *Images) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	return db.update(ctx, "update", id, nil, fn, func(*writer, image.Image, image.Image) error { return nil })
}

// UpdateWithinQuota changes an image unless its owner would then store too much.
func (db *Images) UpdateWithinQuota(ctx context.Context, id string, quota int64, fn func(*image.Image) error) (image.Image, error) {
	return db.update(ctx, "update within quota", id, nil, fn, func(w *writer, old, stored image.Image) error {
		if stored.StoredBytes() <= old.StoredBytes() {
			return nil
		}
		if used := w.lockUsage(stored.OwnerID(), ""); used > quota {
			return image.Errorf(image.TooLarge, "The project would store %d bytes, and its quota is %d bytes.", used, quota)
		}
		return nil
	})
}

// UpdateTag calls fn with a record that has no other tags, and writes the changes.
func (db *Images) UpdateTag(ctx context.Context, id, tag string, limit int, fn func(*image.Image) error) (image.Image, error) {
	only := &tag
	// Events and rules need all tags. The database may refuse to compare other text.
	if len(db.config.EventTargets) > 0 || db.config.WarmCache != nil || db.hasKeepRules() || registry.CheckText("Tag", tag, 255) != nil {
		only = nil
	}
	return db.update(ctx, "update tag", id, only, fn, func(w *writer, old, stored image.Image) error {
		if limit < 0 || len(stored.Tags) <= len(old.Tags) || w.countForQuota("image_tags", stored.ID, limit) <= limit {
			return nil
		}
		all, err := db.loadOne(ctx, w, stored.ID, nil) // a Glance may have stored a tag twice
		if err != nil || len(all.Tags) <= limit {
			return err
		}
		return image.Errorf(image.TooLarge, "The limit has been exceeded on the number of allowed image tags. Attempted: %d, Maximum: %d", len(all.Tags), limit)
	})
}

// update changes an image with fn. check sees the old and the new record, and can refuse the change.
func (db *Images) update(ctx context.Context, op, id string, onlyTag *string, fn func(*image.Image) error, check func(w *writer, old, stored image.Image) error) (stored image.Image, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		old, err := w.lockRecord(id, onlyTag)
		if err != nil {
			return err
		}
		if stored, err = w.changeImage(old, fn); err != nil {
			return err
		}
		//mutate:delete proxy/services/keeping.TestRemovedCopyDoesNotComeBack
		w.noteRemovedCopies(old.Image, stored)
		// Only users remove the locations of an image with data. Their node may fail before it deletes the objects.
		//mutate:true proxy/images/operations.TestOnlyRemovalByUserEndsUpload
		if stored.DeletedAt == nil && (old.Status == image.Active || old.Status == image.Deactivated) {
			//mutate:delete proxy/images/operations.TestReaperDeletesCopyThatFailedNodeHasRemoved
			w.Fail(w.markRemoved(old, stored))
		}
		return check(w, old.Image, stored)
	})
	return stored, err
}

// changeImage calls fn with a copy of the locked record and writes the differences.
func (w *writer) changeImage(old *record, fn func(*image.Image) error) (image.Image, error) {
	m := old.Clone()
	if err := fn(&m); err != nil {
		return image.Image{}, engine.CallbackError{Err: err}
	}
	m.ID, m.CreatedAt, m.UpdatedAt, m.DeletedAt, m.Version = old.ID, old.CreatedAt, old.UpdatedAt, nil, old.Version
	if sameRecord(old.Image, m) {
		return old.Image, nil
	}
	// A record may contain text of Glance that Glimpse would refuse. Other fields can still be changed.
	if err := registry.CheckStorable(m); err != nil && registry.CheckStorable(old.Image) == nil {
		return image.Image{}, err
	}
	if m.Status == image.Deleted || m.Status == image.PendingDelete {
		return w.softDelete(old, m)
	}
	w.updateImage(old, m)
	w.updateChildren(old, m)
	w.addToVersion(m.ID, max(1, len(m.Tags)-len(old.Tags)))
	now, err := w.db.loadOne(w.Ctx, w, m.ID, old.onlyTag)
	if err != nil {
		return image.Image{}, cmp.Or(w.Err(), err)
	}
	w.recordChange(old.Image, now.Image)
	return now.Image, nil
}

// updateImage writes the changed columns. It fails if another program has changed the status.
func (w *writer) updateImage(old *record, m image.Image) {
	set, args := "updated_at = ?", []any{w.TimeText()}
	//mutate:false proxy/services/auditing.TestAuditHashesWithinItsOwnRead
	if old.keepsTime {
		set, args = "updated_at = updated_at", nil
	}
	before, after := columnValues(old.Image), columnValues(m)
	for i, column := range imageColumns {
		if !equalValues(before[i], after[i]) {
			set, args = set+", "+column+" = ?", append(args, after[i])
		}
	}
	if w.Exec("UPDATE images SET "+set+" WHERE id = ? AND deleted = 0 AND status = ?", append(args, m.ID, string(old.Status))...) != 1 {
		w.Fail(errChanged)
	}
}

var errChanged = image.Errorf(image.Conflict, "The image changed meanwhile.")

// softDelete marks the image and all that belongs to it, as Glance does. If a host holds the image, its data must
// stay, so the returned record has no locations.
func (w *writer) softDelete(old *record, m image.Image) (image.Image, error) {
	w.useDatabaseTime()
	at := w.TimeText()
	if w.Exec("UPDATE images SET status = ?, updated_at = ?, deleted_at = ?, deleted = 1 WHERE id = ? AND deleted = 0 AND status = ?", string(m.Status), at, at, m.ID, string(old.Status)) != 1 {
		w.Fail(errChanged)
	}
	for _, table := range []string{"image_properties", "image_tags", "image_members"} {
		w.Exec("UPDATE "+table+" SET deleted = 1, deleted_at = ?, updated_at = ? WHERE image_id = ? AND deleted = 0", at, at, m.ID)
	}
	if m.Status == image.PendingDelete {
		w.markDeactivated(old.Image)
	}
	w.incrementVersion(m.ID)
	held := m.Status == image.Deleted && w.removeEndedHolds(m.ID)
	data := m.Status
	if held {
		data = image.PendingDelete
	}
	if data == image.Deleted {
		//mutate:delete TestNodeFindsDeletedImagesAmongMany
		w.markUploadsDue(m.ID)
	}
	w.Exec("UPDATE image_locations SET deleted = 1, deleted_at = ?, updated_at = ?, status = ? WHERE image_id = ? AND deleted = 0", at, at, string(data), m.ID)
	deleted, now := old.Clone(), w.Time
	deleted.Status, deleted.UpdatedAt, deleted.DeletedAt, deleted.Version = m.Status, now, &now, old.Version+1
	w.addEvents(w.db.config.Events.ImageChanged(&old.Image, deleted))
	if held {
		deleted.Locations = nil
	}
	return deleted, w.Err()
}

// useDatabaseTime gives changed rows the time of the database. The time of a deletion decides when data goes.
func (w *writer) useDatabaseTime() { w.Time = w.Now().Truncate(time.Second) }
