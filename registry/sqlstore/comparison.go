package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// Now returns the time of the server's clock.
func (db *DB) Now(ctx context.Context) (time.Time, error) {
	defer db.pool.Observe("now")()
	var micros int64
	err := db.pool.QueryRowContext(ctx, "SELECT "+db.dialect.CurrentTime()).Scan(&micros)
	return time.UnixMicro(micros), db.pool.Wrap(ctx, "now", err)
}

// searchedLocations limits the search of NewestLocations. Nodes search every minute, and most rows can be of deleted images.
const searchedLocations = 100

// NewestLocations returns the ids and URLs of the last n active locations that were added before a time. It considers only the
// newest locations.
func (db *Inventory) NewestLocations(ctx context.Context, before time.Time, n int) ([]registry.ImageLocation, error) {
	defer db.pool.Observe("newest locations")()
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (l registry.ImageLocation, err error) {
		l.ID, l.URL = c[0].Int(), db.urlCipher.Decrypt(c[1].String)
		return l, nil
	}, "SELECT id, value FROM (SELECT id, value, status, created_at FROM image_locations WHERE deleted = 0 ORDER BY id DESC LIMIT ?) l"+
		" WHERE status = 'active' AND created_at < ? ORDER BY id DESC LIMIT ?", searchedLocations, db.dialect.FormatTime(before), n)
	return all, db.pool.Wrap(ctx, "newest locations", err)
}

// SetApart tells the database whether other nodes of the cluster use another one. It changes only the reason why this node
// deletes nothing: a claim would let the node delete the data of the other database's images.
func (db *Owners) SetApart(apart bool) { db.apart.Store(apart) }
