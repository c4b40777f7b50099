package sqlstore

import (
	"cmp"
	"context"
	"database/sql"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// VerifiedContent returns the hash of a location's data if Glimpse has calculated it.
func (db *Hashes) VerifiedContent(
	ctx context.Context, locationID int64,
) (v registry.VerifiedContent, ok bool, err error) {
	defer db.pool.Observe("content")()
	c, err := db.queryFacts(ctx, db.pool, "f.algo, f.hash, f.size, f.content_key", "glimpse_content", locationID)
	if err != nil || c == nil {
		return v, false, db.pool.Wrap(ctx, "content", err)
	}
	return registry.VerifiedContent{LocationID: locationID, Algo: c[0].String, Hash: c[1].String, Size: c[2].Int(), Key: c[3].String}, true, nil
}

// SaveContent stores the hash and the manifest of a location's data.
func (db *Hashes) SaveContent(ctx context.Context, c registry.VerifiedContent, segments [][]byte) error {
	if err := checkActivation(registry.Activation{HashAlgo: c.Algo, HashValue: c.Hash, Key: c.Key}); err != nil {
		return err
	}
	return db.write(ctx, "put content", func(w *writer) error {
		w.facts().bindChecksum(c.LocationID)
		w.facts().insertContent(c, segments)
		return nil
	})
}

// insertContent replaces a manifest with the same key, which is equal unless damaged: the content of a key never
// changes.
func (w locationFacts) insertContent(c registry.VerifiedContent, segments [][]byte) {
	w.bindLocation(c.LocationID, "")
	w.Exec("INSERT INTO glimpse_content (location_id, algo, hash, size, content_key) VALUES (?, ?, ?, ?, ?)"+
		w.db.dialect.OnDuplicateKey("location_id", "algo = ?, hash = ?, size = ?, content_key = ?"),
		c.LocationID, c.Algo, c.Hash, c.Size, c.Key, c.Algo, c.Hash, c.Size, c.Key)
	w.insertManifest(c.Key, segments)
}

func (w locationFacts) insertManifest(key string, segments [][]byte) {
	for i, b := range segments {
		w.Exec("INSERT INTO glimpse_manifest (content_key, segment, data) VALUES (?, ?, ?)"+w.db.dialect.OnDuplicateKey("content_key, segment", "data = ?"), key, i, b, b)
	}
}

// ManifestSegment returns one part of a manifest.
func (db *Hashes) ManifestSegment(ctx context.Context, key string, seg int) (b []byte, ok bool, err error) {
	defer db.pool.Observe("segment")()
	err = db.pool.QueryRowContext(ctx, "SELECT data FROM glimpse_manifest WHERE content_key = ? AND segment = ?", key, seg).Scan(&b)
	if err != nil {
		return nil, false, db.pool.IgnoreNoRows(ctx, "segment", err)
	}
	return b, true, nil
}

// Holder returns the only node that can read the object of a location.
func (db *Inventory) Holder(ctx context.Context, locationID int64) (node string, err error) {
	defer db.pool.Observe("holder")()
	c, err := db.queryFacts(ctx, db.pool, "f.node", "glimpse_location_node", locationID)
	if err != nil || c == nil {
		return "", db.pool.Wrap(ctx, "holder", err)
	}
	return c[0].String, nil
}

// LoadPin returns the pinned version of a location's object.
func (db *Hashes) LoadPin(ctx context.Context, locationID int64) (p registry.Pin, ok bool, err error) {
	defer db.pool.Observe("pinned")()
	p, ok, err = db.queryPin(ctx, db.pool, locationID)
	return p, ok, db.pool.Wrap(ctx, "pinned", err)
}

func (db *core) queryPin(ctx context.Context, q engine.Querier, locationID int64) (p registry.Pin, ok bool, err error) {
	c, err := db.queryFacts(ctx, q, "f.size, f.validator, f.bad", "glimpse_location", locationID)
	if err != nil || c == nil {
		return p, false, err
	}
	return registry.Pin{LocationID: locationID, Size: c[0].Int(), Validator: c[1].String, Corrupt: c[2].Bool()}, true, nil
}

// SavePin stores p unless the location already has a pin.
func (db *Hashes) SavePin(ctx context.Context, p registry.Pin) (stored registry.Pin, err error) {
	if err := registry.CheckText("Validator", p.Validator, 1024); err != nil {
		return stored, err
	}
	err = db.write(ctx, "pin", func(w *writer) error {
		w.facts().bindChecksum(p.LocationID)
		w.facts().insertPin(p)
		found := false
		if stored, found, err = db.queryPin(ctx, w, p.LocationID); err == nil && !found {
			err = sql.ErrNoRows
		}
		return err
	})
	return stored, err
}

func (w locationFacts) insertPin(p registry.Pin) {
	w.bindLocation(p.LocationID, p.Identity)
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_location (location_id, size, validator, bad) VALUES (?, ?, ?, ?)", p.LocationID, p.Size, p.Validator, p.Corrupt)
}

// MarkCorrupt sets Corrupt. It returns NotFound if the location has no pin.
func (db *Hashes) MarkCorrupt(ctx context.Context, locationID int64) error {
	return db.write(ctx, "mark bad", func(w *writer) error {
		w.facts().bindLocation(locationID, "")
		if w.Exec("UPDATE glimpse_location SET bad = ? WHERE location_id = ?", true, locationID) == 0 {
			return image.Errorf(image.NotFound, "Location %d is not pinned.", locationID)
		}
		return nil
	})
}

// ReplacePin stores p instead of the pin of the location.
func (db *Hashes) ReplacePin(ctx context.Context, p registry.Pin) error {
	if err := registry.CheckText("Validator", p.Validator, 1024); err != nil {
		return err
	}
	return db.write(ctx, "replace pin", func(w *writer) error {
		w.facts().bindChecksum(p.LocationID)
		w.facts().bindLocation(p.LocationID, p.Identity)
		w.Exec("INSERT INTO glimpse_location (location_id, size, validator, bad) VALUES (?, ?, ?, ?)"+
			db.dialect.OnDuplicateKey("location_id", "size = ?, validator = ?, bad = ?"), p.LocationID, p.Size, p.Validator, p.Corrupt, p.Size, p.Validator, p.Corrupt)
		if !p.Corrupt {
			w.facts().reopenAudit(p.LocationID)
		}
		return nil
	})
}

// InitSetting stores the value unless the setting exists. It returns the stored value.
func (db *Settings) InitSetting(ctx context.Context, name, value string) (stored string, err error) {
	if err := cmp.Or(registry.CheckText("Setting", name, 255), registry.CheckText("Setting", value, 65535)); err != nil {
		return "", err
	}
	// A read is enough for all but the first node, also on a read-only server. After an error, the write names the cause.
	if stored, _ = db.GetSetting(ctx, name); stored != "" {
		return stored, nil
	}
	err = db.write(ctx, "setting", func(w *writer) error {
		w.Exec(db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, ?)", name, value)
		stored = w.Value("SELECT value FROM glimpse_setting WHERE name = ?", name).String
		return nil
	})
	return stored, err
}

// GetSetting returns the stored value, or "".
func (db *Settings) GetSetting(ctx context.Context, name string) (value string, err error) {
	defer db.pool.Observe("known setting")()
	err = db.pool.QueryRowContext(ctx, "SELECT value FROM glimpse_setting WHERE name = ?", name).Scan(&value)
	return value, db.pool.IgnoreNoRows(ctx, "known setting", err)
}
