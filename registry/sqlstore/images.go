package sqlstore

import (
	"cmp"
	"context"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// idLength is the length of the id column.
const idLength = 36

// Get returns an image that is not deleted.
func (db *DB) Get(ctx context.Context, id string) (image.Image, error) {
	return db.get(ctx, id, nil)
}

// GetWithoutTags is Get without the tags.
func (db *DB) GetWithoutTags(ctx context.Context, id string) (image.Image, error) {
	return db.get(ctx, id, new(string)) // no tag is empty
}

func (db *DB) get(ctx context.Context, id string, onlyTag *string) (image.Image, error) {
	defer db.observe("get")()
	found, err := db.loadOne(ctx, db.pool, id, onlyTag)
	if err != nil {
		return image.Image{}, db.wrap(ctx, "get", err)
	}
	if found.deleted {
		return image.Image{}, notFound(id)
	}
	return found.Image, nil
}

// loadOne returns an image that may be deleted, or NotFound.
func (db *DB) loadOne(ctx context.Context, q querier, id string, onlyTag *string) (*record, error) {
	if registry.CheckText("id", id, idLength) != nil {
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
func (db *DB) Create(ctx context.Context, m image.Image) (image.Image, error) {
	if err := registry.CheckStorable(m); err != nil {
		return image.Image{}, err
	}
	var stored image.Image
	err := db.write(ctx, "create", func(w *writer) error {
		args := append(append([]any{m.ID}, columnValues(m)...), w.timeText(), w.timeText())
		w.execUnique("Image ID "+m.ID+" already exists!",
			"INSERT INTO images (id, "+strings.Join(imageColumns, ", ")+", created_at, updated_at, deleted) VALUES ("+placeholders(len(args))+", 0)", args...)
		w.updateChildren(&record{Image: image.Image{ID: m.ID}}, m)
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
func (db *DB) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	return db.update(ctx, "update", id, nil, fn, func(*writer, image.Image, image.Image) error { return nil })
}

// UpdateWithinQuota changes an image unless its owner would then store too much.
func (db *DB) UpdateWithinQuota(ctx context.Context, id string, quota int64, fn func(*image.Image) error) (image.Image, error) {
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
func (db *DB) UpdateTag(ctx context.Context, id, tag string, limit int, fn func(*image.Image) error) (image.Image, error) {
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
func (db *DB) update(ctx context.Context, op, id string, onlyTag *string, fn func(*image.Image) error, check func(w *writer, old, stored image.Image) error) (stored image.Image, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		old, err := w.lockRecord(id, onlyTag)
		if err != nil {
			return err
		}
		if stored, err = w.changeImage(old, fn); err != nil {
			return err
		}
		//mutate:delete proxy/keeping.TestRemovedCopyDoesNotComeBack
		w.noteRemovedCopies(old.Image, stored)
		return check(w, old.Image, stored)
	})
	return stored, err
}

// lockImage locks the row of the image and loads the record. It must be the first lock of the transaction.
func (w *writer) lockImage(id string) (*record, error) { return w.lockRecord(id, nil) }

// lockRecord is lockImage, with only one of the tags unless onlyTag is nil.
func (w *writer) lockRecord(id string, onlyTag *string) (*record, error) {
	id, err := w.lockRow(id)
	if err != nil {
		return nil, err
	}
	return w.db.loadOne(w.ctx, w, id, onlyTag)
}

// lockRow locks the row of the image and returns its id as the row has it.
func (w *writer) lockRow(id string) (string, error) {
	stored, _, deleted, err := w.lockAnyImage(id)
	if err == nil && deleted {
		err = notFound(id)
	}
	return stored, err
}

// lockAnyImage locks the row of an image, which may be deleted. A deletion locks it, too.
//
// The lock includes the version, because each change writes this row. In a cluster, the change of another server rolls this
// transaction back only if it writes a locked row. The row in images may stay the same: updated_at has only seconds.
func (w *writer) lockAnyImage(id string) (stored string, status image.Status, deleted bool, err error) {
	if registry.CheckText("id", id, idLength) != nil {
		return "", "", false, notFound(id)
	}
	c := w.row("SELECT i.id, i.status, i.deleted, v.version FROM images i LEFT JOIN glimpse_image_version v ON v.image_id = ?"+
		" WHERE i.id = ?"+w.db.dialect.forUpdate(), id, id)
	if c == nil {
		return "", "", false, cmp.Or(w.err, notFound(id))
	}
	//mutate:false TestChangeOfOtherServerIsNotLostOnGalera
	if !c[3].Valid && !c[2].bool() { // an image of Glance has no version yet, and a missing row can't be locked
		w.touchVersion(c[0].String)
	}
	w.time = time.Time{} // of the changes of an earlier image
	return c[0].String, image.Status(c[1].String), c[2].bool(), nil
}

// changeImage calls fn with a copy of the locked record and writes the differences.
func (w *writer) changeImage(old *record, fn func(*image.Image) error) (image.Image, error) {
	m := old.Clone()
	if err := fn(&m); err != nil {
		return image.Image{}, callbackError{err}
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
	now, err := w.db.loadOne(w.ctx, w, m.ID, old.onlyTag)
	if err != nil {
		return image.Image{}, cmp.Or(w.err, err)
	}
	w.recordChange(old.Image, now.Image)
	return now.Image, nil
}

// updateImage writes the changed columns. It fails if another program has changed the status.
func (w *writer) updateImage(old *record, m image.Image) {
	set, args := "updated_at = ?", []any{w.timeText()}
	before, after := columnValues(old.Image), columnValues(m)
	for i, column := range imageColumns {
		if !equalValues(before[i], after[i]) {
			set, args = set+", "+column+" = ?", append(args, after[i])
		}
	}
	if w.exec("UPDATE images SET "+set+" WHERE id = ? AND deleted = 0 AND status = ?", append(args, m.ID, string(old.Status))...) != 1 {
		w.fail(errChanged)
	}
}

var errChanged = image.Errorf(image.Conflict, "The image changed meanwhile.")

// incrementVersion increments the version of the record. The caller adds at most one tag or member.
func (w *writer) incrementVersion(id string) { w.addToVersion(id, 1) }

// addToVersion increments the version of the record by the number of new tags, but at least by 1; see quotaRoom.
func (w *writer) addToVersion(id string, n int) {
	w.exec("INSERT INTO glimpse_image_version (image_id, version) VALUES (?, ?)"+
		w.db.dialect.onDuplicateKey("image_id", "version = glimpse_image_version.version + ?"), id, n, n)
}

// softDelete marks the image and all that belongs to it, as Glance does. If a host holds the image, its data must
// stay, so the returned record has no locations.
func (w *writer) softDelete(old *record, m image.Image) (image.Image, error) {
	w.useDatabaseTime()
	at := w.timeText()
	if w.exec("UPDATE images SET status = ?, updated_at = ?, deleted_at = ?, deleted = 1 WHERE id = ? AND deleted = 0 AND status = ?", string(m.Status), at, at, m.ID, string(old.Status)) != 1 {
		w.fail(errChanged)
	}
	for _, table := range []string{"image_properties", "image_tags", "image_members"} {
		w.exec("UPDATE "+table+" SET deleted = 1, deleted_at = ?, updated_at = ? WHERE image_id = ? AND deleted = 0", at, at, m.ID)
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
	w.exec("UPDATE image_locations SET deleted = 1, deleted_at = ?, updated_at = ?, status = ? WHERE image_id = ? AND deleted = 0", at, at, string(data), m.ID)
	deleted, now := old.Clone(), w.time
	deleted.Status, deleted.UpdatedAt, deleted.DeletedAt, deleted.Version = m.Status, now, &now, old.Version+1
	w.addEvents(w.db.config.Events.ImageChanged(&old.Image, deleted))
	if held {
		deleted.Locations = nil
	}
	return deleted, w.err
}

// useDatabaseTime gives changed rows the time of the database. The time of a deletion decides when data goes.
func (w *writer) useDatabaseTime() { w.time = w.now().Truncate(time.Second) }
