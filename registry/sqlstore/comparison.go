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

// searchedLocations limits the search of NewestLocations. Nodes search every minute, and most rows can be of deleted images.
const searchedLocations = 100

// NewestLocations returns the ids and URLs of the last n active locations that were added before a time. It considers only the
// newest locations.
func (db *DB) NewestLocations(ctx context.Context, before time.Time, n int) ([]registry.ImageLocation, error) {
	defer db.observe("newest locations")()
	all, err := queryRows(ctx, db.pool, func(c []cell) (l registry.ImageLocation, err error) {
		l.ID, l.URL = c[0].int(), db.urlCipher.decrypt(c[1].String)
		return l, nil
	}, "SELECT id, value FROM (SELECT id, value, status, created_at FROM image_locations WHERE deleted = 0 ORDER BY id DESC LIMIT ?) l"+
		" WHERE status = 'active' AND created_at < ? ORDER BY id DESC LIMIT ?", searchedLocations, db.dialect.formatTime(before), n)
	return all, db.wrap(ctx, "newest locations", err)
}

// SetApart tells the database whether other nodes of the cluster use another one. It changes only the reason why this node
// deletes nothing: a claim would let the node delete the data of the other database's images.
func (db *DB) SetApart(apart bool) { db.apart.Store(apart) }
