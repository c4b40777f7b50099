package sqlstore

import (
	"context"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// ReleaseObject records that an image does not need an object any more.
func (db *Deletions) ReleaseObject(ctx context.Context, imageID, store, node string, at secret.Text) (up registry.Upload, err error) {
	err = db.write(ctx, "release object", func(w *writer) (err error) {
		up, err = w.releaseObject(imageID, store, node, at)
		return err
	})
	return up, err
}

func (w *writer) releaseObject(imageID, store, node string, at secret.Text) (registry.Upload, error) {
	all, err := w.db.uploadsOf(w.Ctx, w, imageID, registry.UploadDone, registry.UploadFailed)
	if err != nil {
		return registry.Upload{}, err
	}
	for _, up := range all {
		if up.Location().MayShareObject(image.LocationIn(store, at)) {
			if up.State == registry.UploadDone {
				w.setUploadState(lockedUpload{Upload: up}, registry.UploadFailed)
			}
			up.State = registry.UploadFailed
			return up, nil
		}
	}
	return w.insertEndedUpload(registry.UploadFailed, imageID, store, node, at), nil
}

// ReleaseForeign records that an image does not need an object any more that a user has named.
func (db *Deletions) ReleaseForeign(ctx context.Context, imageID, store, node string, at secret.Text) (up registry.Upload, err error) {
	err = db.write(ctx, "release foreign object", func(w *writer) error {
		all, err := db.uploadsOf(ctx, w, imageID, registry.UploadForeign)
		if i := slices.IndexFunc(all, func(up registry.Upload) bool { return up.Locator == at }); i >= 0 {
			up = all[i]
		} else {
			up = w.insertEndedUpload(registry.UploadForeign, imageID, store, node, at)
		}
		return err
	})
	return up, err
}

// AddOrphan records an object to which no location refers.
func (db *Deletions) AddOrphan(ctx context.Context, imageID, store, node string, at secret.Text) error {
	return db.write(ctx, "note orphan", func(w *writer) error {
		up, err := w.releaseObject(imageID, store, node, at)
		if err == nil {
			w.kept().noteUse(w.kept().loadKept(up.Token))
		}
		return err
	})
}

// AdoptObject records an object that another service has written as a complete upload.
func (db *Deletions) AdoptObject(ctx context.Context, imageID, store, node string, at secret.Text) error {
	known, err := db.uploadsOf(ctx, db.pool, imageID, registry.UploadDone)
	if err != nil {
		return db.pool.Wrap(ctx, "adopt object", err)
	}
	if slices.ContainsFunc(known, func(up registry.Upload) bool { return up.Location().MayShareObject(image.LocationIn(store, at)) }) {
		return nil
	}
	return db.write(ctx, "adopt object", func(w *writer) error {
		w.insertEndedUpload(registry.UploadDone, imageID, store, node, at)
		return nil
	})
}

func (w *writer) insertEndedUpload(state registry.UploadState, imageID, store, node string, at secret.Text) registry.Upload {
	token := engine.NewToken()
	w.Exec("INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until) VALUES (?, ?, ?, ?, ?, ?, ?, "+w.db.dialect.CurrentTime()+")",
		token, imageID, store, node, false, w.encrypt(at), string(state))
	return registry.Upload{ImageID: imageID, Token: token, Store: store, Node: node, Locator: at, State: state}
}

// UploadExists reports whether there is an upload with this token.
func (db *Deletions) UploadExists(ctx context.Context, token string) (is bool, err error) {
	err = db.write(ctx, "upload attempted", func(w *writer) error {
		_, err := w.loadUpload(token, false)
		is = err == nil
		return w.owners().checkDeleter()
	})
	return is, err
}

// UploadNode returns the node that uploaded the data of the image.
func (db *Deletions) UploadNode(ctx context.Context, imageID string) (node string, err error) {
	defer db.pool.Observe("uploader")()
	err = db.pool.QueryRowContext(ctx, "SELECT node FROM glimpse_uploads WHERE image_id = ? AND state = ? ORDER BY id LIMIT 1", imageID, string(registry.UploadDone)).Scan(&node)
	return node, db.pool.IgnoreNoRows(ctx, "uploader", err)
}

// IsReferenced reports whether any image may need the object at this location.
func (db *Deletions) IsReferenced(ctx context.Context, at image.Location) (is bool, err error) {
	twins, err := db.Twins(ctx, at)
	return sharesObject(twins, at), err
}

// IsReferencedByOthers also counts deleted images if their data still exists.
func (db *Deletions) IsReferencedByOthers(ctx context.Context, at image.Location, owner string) (is bool, err error) {
	err = db.write(ctx, "location named by others", func(w *writer) (err error) {
		ofOthers := engine.Clause{SQL: usedLocations + " AND (i.owner IS NULL OR i.owner <> ?)", Args: []any{owner}}
		twins, err := w.findTwins(at, ofOthers)
		is = sharesObject(twins, at)
		return err
	})
	return is, err
}

// mayHaveKey selects all locations l that may have one of the keys, for the caller to decrypt and compare. Most contain
// the key as it is. The search may read all locations, so it compares bytes, not characters.
func (db *core) mayHaveKey(keys ...string) engine.Clause {
	text := db.dialect.TextBytes("l.value")
	return engine.Clause{
		SQL: "(" + strings.Repeat("INSTR("+text+", ?) > 0 OR ", len(keys)) + "INSTR(" + text + ", '://') = 0" +
			" OR INSTR(" + text + ", '%') > 0 AND SUBSTR(" + text + ", 1, 4) IN ('file', 'rbd:'))",
		Args: engine.AppendStrings(nil, keys),
	}
}
