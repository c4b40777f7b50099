package sqlstore

import (
	"context"
	"strings"

	"glimpse/registry/sqlstore/internal/engine"
)

// keptKeyPrefix and the id of an image are the name of a setting, whose value is the id of a key.
const keptKeyPrefix = "kept key "

// KeptKey is the encryption key of a deleted image. It has stayed in the key manager, because the node deleted no data.
type KeptKey struct {
	KeyID, ImageID string
	Project        string // of the image; "": the row of the image is purged
}

// NoteKeptKey records that the key of a deleted image has stayed.
func (db *Deletions) NoteKeptKey(ctx context.Context, imageID, keyID string) error {
	_, err := db.settings.InitSetting(ctx, keptKeyPrefix+imageID, keyID)
	return err
}

// KeptKeys returns the recorded keys, except those that an existing image uses, such as a restored one.
func (db *Deletions) KeptKeys(ctx context.Context) ([]KeptKey, error) {
	defer db.pool.Observe("kept keys")()
	used, err := engine.QueryStrings(ctx, db.pool, "SELECT LOWER(p.value) FROM image_properties p"+
		" JOIN images i ON i.id = p.image_id"+
		" WHERE p.name = 'cinder_encryption_key_id' AND p.deleted = 0 AND i.deleted = 0")
	if err != nil {
		return nil, db.pool.Wrap(ctx, "kept keys", err)
	}
	isUsed := map[string]bool{}
	for _, id := range used {
		isUsed[id] = true
	}
	var all []KeptKey
	const query = "SELECT s.value, s.name, i.owner FROM glimpse_setting s" +
		" LEFT JOIN images i ON i.id = SUBSTR(s.name, ?) WHERE s.name LIKE '" + keptKeyPrefix + "%' ORDER BY s.name"
	for c, err := range engine.ReadRows(ctx, db.pool, query, len(keptKeyPrefix)+1) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "kept keys", err)
		}
		//mutate:true TestKeptKeysAreListedUnlessInUse
		if !isUsed[c[0].String] {
			all = append(all, KeptKey{c[0].String, strings.TrimPrefix(c[1].String, keptKeyPrefix), c[2].String})
		}
	}
	return all, nil
}

// ForgetKeptKey removes the record of a key that the operator has seen.
func (db *Deletions) ForgetKeptKey(ctx context.Context, k KeptKey) error {
	_, err := db.runStatement(ctx, "forget kept key", "DELETE FROM glimpse_setting WHERE name = ?",
		keptKeyPrefix+k.ImageID)
	return err
}
