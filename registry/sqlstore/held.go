package sqlstore

import (
	"time"

	"glimpse/registry/sqlstore/internal/engine"
)

// IsAbsent reports whether Open has failed because no server can answer, and not because a server has refused the login.
func IsAbsent(err error) bool { return engine.IsAbsent(err) }

// Admit ends Config.Held. Sync and Join must have succeeded for the node, on another DB with the same URL.
func (db *DB) Admit(node string) {
	db.user.Store(&user{node: node, began: time.Now()}) // first, because a DB without a user may delete all data
	db.pool.Admit()
}
