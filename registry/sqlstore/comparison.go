package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
)

// Now returns the time of the server's clock.
func (db *DB) Now(ctx context.Context) (time.Time, error) {
	defer db.observe("now")()
	var micros int64
	err := db.pool.QueryRowContext(ctx, "SELECT "+db.dialect.currentTime()).Scan(&micros)
	return time.UnixMicro(micros), db.wrap(ctx, "now", err)
}

// NewestLocations returns the ids and URLs of the last n active locations that were added before a time.
func (db *DB) NewestLocations(ctx context.Context, before time.Time, n int) ([]registry.ImageLocation, error) {
	defer db.observe("newest locations")()
	all, err := queryRows(ctx, db.pool, func(c []cell) (l registry.ImageLocation, err error) {
		l.ID, l.URL = c[0].int(), db.urlCipher.decrypt(c[1].String)
		return l, nil
	}, "SELECT id, value FROM image_locations WHERE deleted = 0 AND status = 'active' AND created_at < ? ORDER BY id DESC LIMIT ?",
		db.dialect.formatTime(before), n)
	return all, db.wrap(ctx, "newest locations", err)
}

// SetApart tells the database whether other nodes of the cluster use another one. It changes only the reason why this node
// deletes nothing: a claim would let the node delete the data of the other database's images.
func (db *DB) SetApart(apart bool) { db.apart.Store(apart) }
