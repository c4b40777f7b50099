package sqlstore

import (
	"context"

	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/backup"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/leases"
	"glimpse/registry/sqlstore/internal/metadefs"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/internal/search"
)

// Access describes what a database server allows a new connection.
type Access = engine.Access

// RestoreReport describes the records that Restore has inserted.
type RestoreReport = backup.RestoreReport

// DiffersOnlyInLogin reports whether DB.SetLogin can change from one URL to the other.
func DiffersOnlyInLogin(a, b string) bool { return engine.DiffersOnlyInLogin(a, b) }

// CheckURL returns an error if Open does not accept the URL or its certificates.
func CheckURL(raw string) error { return engine.CheckURL(raw) }

// SQLitePath returns the path in sqlite:PATH, or SQLAlchemy's sqlite:///relative/path and sqlite:////absolute/path.
func SQLitePath(raw string) (path string, ok bool) { return engine.SQLitePath(raw) }

// addInternalParts builds the parts below internal. They can't import this package, so they receive its rules for
// records as functions.
func (db *DB) addInternalParts() {
	db.Services = leases.New(db.pool, db.writeTx)
	tables := schema.New(db.pool, schema.Config{
		AcceptSchema: db.config.AcceptSchema,
		Log:          db.config.Log,
		KeepCredentials: func(ctx context.Context) error {
			return db.write(ctx, "keep credentials", func(w *writer) error { w.keepCredentials(); return nil })
		},
		BindLocations: db.Purger.bindLocations,
		ClaimService:  db.Services.ClaimService,
	})
	db.Server, db.Admin = db.pool, tables
	db.Images.finder = search.New(db.pool, tables, queryMember)
	db.Backups = backup.New(db.pool, tables, backup.Config{
		Decrypt: db.urlCipher.Decrypt,
		AdaptRecords: func(parts *backup.PartWriter, keepsCredentials bool) {
			w := &writer{Tx: &parts.Tx, db: db.core}
			w.adaptRecords(parts, keepsCredentials)
		},
	})
	db.Metadefs = metadefs.New(db.pool, metadefs.Config{
		Write: db.writeTx,
		AddEvents: func(tx *engine.Tx, before, after *metadef.Namespace) {
			w := &writer{Tx: tx, db: db.core}
			w.addEvents(db.config.Events.NamespaceChanged(before, after))
		},
	})
}
