package sqlstore

import (
	"context"
	"strings"

	"glimpse/registry/base/pause"
	"glimpse/registry/sqlstore/internal/engine"
)

// An operator can replace an object by one of the same size, and write the new hashes into the record. Usually the hash
// that Glimpse has computed shows this; see proxy/images/origin. But old records have only a checksum, and some data is
// not hashed yet. For such locations, glimpse_location_checksum has the checksum with which they were pinned. With
// another checksum, the pin and the hash count as missing, so the data gets a new cache key.

// lacksCommonHash selects the images ri whose record can't contradict a computed hash of the location l.
func (db *core) lacksCommonHash() string {
	bytes := db.dialect.TextBytes
	return "ri.id = l.image_id AND l.deleted = 0 AND ri.checksum <> '' AND NOT EXISTS (SELECT 1 FROM glimpse_content rc" +
		" WHERE rc.location_id = l.id AND ri.os_hash_value <> '' AND " +
		bytes("rc.algo") + " = " + bytes("ri.os_hash_algo") + ")"
}

// hasNewChecksum is a condition on the location l.
func (db *core) hasNewChecksum() string {
	bytes := db.dialect.TextBytes
	return "EXISTS (SELECT 1 FROM glimpse_location_checksum r, images ri WHERE r.location_id = l.id AND " +
		db.lacksCommonHash() + " AND " + bytes("r.checksum") + " <> " + bytes("LOWER(ri.checksum)") + ")"
}

// bindChecksum prepares the write of a pin or a hash. It removes those of replaced data.
func (w locationFacts) bindChecksum(id int64) {
	c := w.Row("SELECT "+w.db.hasNewChecksum()+", LOWER(i.checksum) FROM image_locations l"+
		" JOIN images i ON i.id = l.image_id WHERE l.id = ? AND i.checksum <> ''", id)
	if c == nil {
		return
	}
	if c[0].Bool() {
		w.Exec("DELETE FROM glimpse_location WHERE location_id = ?", id)
		w.Exec("DELETE FROM glimpse_content WHERE location_id = ?", id)
		w.reopenAudit(id)
	}
	w.Exec("INSERT INTO glimpse_location_checksum (location_id, checksum) VALUES (?, ?)"+
		w.db.dialect.OnDuplicateKey("location_id", "checksum = ?"), id, c[1].String, c[1].String)
}

// bindChecksums adds the checksums that are missing, such as those for the pins of earlier versions.
func (db *Purger) bindChecksums(ctx context.Context) (removed int, err error) {
	query := "SELECT l.id, LOWER(ri.checksum) FROM glimpse_location p JOIN image_locations l ON l.id = p.location_id" +
		" JOIN images ri ON " + db.lacksCommonHash() + " WHERE p.location_id > ?" +
		andNo("glimpse_location_checksum r WHERE r.location_id = l.id") + " ORDER BY p.location_id LIMIT ?"
	for after := int64(0); err == nil; err = pause.ForRequest(ctx) {
		var values []any
		for c, err := range engine.ReadRows(ctx, db.pool, query, after, purgeBatch) {
			if err != nil {
				return 0, db.pool.Wrap(ctx, "bind locations", err)
			}
			after = c[0].Int()
			values = append(values, after, c[1].String)
		}
		if len(values) == 0 {
			break
		}
		insert := db.dialect.InsertIgnore() + " glimpse_location_checksum (location_id, checksum) VALUES (?, ?)" +
			strings.Repeat(", (?, ?)", len(values)/2-1)
		if _, err := db.runStatement(ctx, "bind locations", insert, values...); err != nil {
			return 0, err
		}
	}
	return 0, err
}
