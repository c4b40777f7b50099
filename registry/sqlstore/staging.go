package sqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// BeginStaging changes the image from queued to uploading and creates an upload.
func (db *Uploads) BeginStaging(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return db.insertUpload(ctx, "begin staging", imageID, store, node, func(w *writer, old *record, token string) error {
		_, err := w.changeImage(old, func(m *image.Image) error { return m.SetStatus(image.Uploading) })
		// The row shows that the image waits for this upload; see requeueAbandoned.
		w.Exec("INSERT INTO glimpse_staged (token, content_key, info) VALUES (?, '', '{}')", token)
		return err
	})
}

// BeginImport creates an upload for an image with the status importing.
func (db *Uploads) BeginImport(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return db.insertUpload(ctx, "begin import", imageID, store, node, func(_ *writer, old *record, _ string) error {
		if old.Status != image.Importing {
			return image.Errorf(image.Conflict, "Image %s is in status '%s', not importing.", old.ID, old.Status)
		}
		return nil
	})
}

// stagedInfo describes staged data, as JSON. The URL may be encrypted, in the row of the upload.
type stagedInfo struct {
	Size                          int64
	VirtualSize                   *int64
	Checksum, HashAlgo, HashValue string
	Metadata                      map[string]string
	Validator, Node               string
	Checks                        json.RawMessage
}

// CompleteStaging ends the upload of staged data.
func (db *Uploads) CompleteStaging(ctx context.Context, token string, a registry.Activation, checks []byte, fn func(*image.Image) error) (image.Image, error) {
	if err := checkActivation(a); err != nil {
		return image.Image{}, err
	}
	info, err := encodeJSON("Staged data", stagedInfo{
		Size: a.Size, VirtualSize: a.VirtualSize, Checksum: a.Checksum, HashAlgo: a.HashAlgo, HashValue: a.HashValue,
		Metadata: a.Metadata, Validator: a.Validator, Node: a.Node, Checks: checks,
	})
	if err != nil {
		return image.Image{}, err
	}
	var stored image.Image
	err = db.withLockedUpload(ctx, "complete staging", token, func(w *writer, at lockedUpload, old *record) (err error) {
		if old == nil || !at.isLive() || !at.newest || old.Status != image.Uploading {
			return errUploadOver()
		}
		stored, err = w.changeImage(old, func(m *image.Image) error {
			m.Size = &a.Size
			return fn(m)
		})
		w.settleName(&at, newLocation(a, ""))
		w.setUploadState(at, registry.UploadStaged)
		w.Exec("UPDATE glimpse_staged SET content_key = ?, info = ? WHERE token = ?", a.Key, info, token)
		// The upload may have reserved more storage than the data needs.
		//mutate:delete proxy/images/operations.TestStagedDataCountsForQuota
		w.Exec("UPDATE glimpse_reservation SET bytes = ? WHERE token = ?", a.Size, token)
		w.facts().insertManifest(a.Key, a.Segments)
		return err
	})
	return stored, err
}

// StagedUpload returns the staged data of an image.
func (db *Uploads) StagedUpload(ctx context.Context, imageID string) (registry.StagedUpload, error) {
	defer db.pool.Observe("staged upload")()
	none := image.Errorf(image.NotFound, "Image %s has no staged data.", imageID)
	if registry.CheckText("id", imageID, engine.IDLength) != nil {
		return registry.StagedUpload{}, none
	}
	up, err := db.loadStaged(ctx, db.pool, "u.image_id = ?", imageID)
	if errors.Is(err, sql.ErrNoRows) {
		return up, none
	}
	return up, db.pool.Wrap(ctx, "staged upload", err)
}

// loadStaged returns the newest staged upload that matches the condition, or sql.ErrNoRows.
func (db *core) loadStaged(ctx context.Context, q engine.Querier, where string, arg any) (up registry.StagedUpload, err error) {
	c, err := engine.QueryRow(ctx, q, "SELECT "+uploadColumns+", s.content_key, s.info FROM glimpse_uploads u JOIN glimpse_staged s ON s.token = u.token"+
		" WHERE u.state = 'staged' AND "+where+" ORDER BY u.id DESC LIMIT 1", arg)
	if err != nil || c == nil {
		return up, cmp.Or(err, sql.ErrNoRows)
	}
	var i stagedInfo
	if err := json.Unmarshal([]byte(c[9].String), &i); err != nil {
		return up, err
	}
	up.Upload, up.Checks = db.parseUpload(c), i.Checks
	up.Activation = registry.Activation{
		Size: i.Size, VirtualSize: i.VirtualSize, Checksum: i.Checksum, HashAlgo: i.HashAlgo, HashValue: i.HashValue,
		URL: up.Locator, Metadata: i.Metadata, Validator: i.Validator, Node: i.Node, Key: c[8].String,
	}
	return up, nil
}

// adoptStaged makes the staged object a location of its image. fn adds the location.
func (w *writer) adoptStaged(old *record, token string, fn func(*image.Image, registry.StagedUpload) error) (image.Image, error) {
	at, err := w.loadUpload(token, true)
	if err != nil || at.State != registry.UploadStaged || at.ImageID != old.ID {
		return image.Image{}, image.Errorf(image.Conflict, "The staged data of image %s is not available any more.", old.ID)
	}
	up, err := w.db.loadStaged(w.Ctx, w, "u.token = ?", token)
	if err != nil {
		return image.Image{}, err
	}
	m, err := w.addLocation(old, up.Activation, func(m *image.Image) error { return fn(m, up) })
	w.setUploadState(at, registry.UploadDone)
	return m, err
}

// DiscardStaged ends staged uploads and returns their images to the status queued.
func (db *Uploads) DiscardStaged(ctx context.Context, n int) (ended int, err error) {
	tokens, err := engine.QueryStrings(ctx, db.pool, "SELECT token FROM glimpse_uploads WHERE state = 'staged' ORDER BY id LIMIT ?", n)
	if err != nil {
		return 0, db.pool.Wrap(ctx, "discard staged", err)
	}
	for _, token := range tokens {
		err := db.withLockedUpload(ctx, "discard staged", token, func(w *writer, a lockedUpload, old *record) error {
			if a.State != registry.UploadStaged {
				return nil
			}
			return w.endUpload(a, old, registry.UploadFailed)
		})
		if err != nil && image.KindOf(err) != image.Gone {
			return ended, err
		}
		ended++
	}
	return ended, nil
}

// encodeJSON returns v as text that Glance's columns can store.
func encodeJSON(field string, v any) (string, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return "", err
	}
	return string(b), registry.CheckText(field, string(b), 65535)
}
