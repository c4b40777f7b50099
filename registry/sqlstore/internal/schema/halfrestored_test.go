package schema_test

import (
	"testing"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/sqltest"
)

func TestHalfRestoredSchemaIsRefused(t *testing.T) {
	const mark = schema.RestoreMarkPrefix + "is_incomplete"
	db, ctx := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t), AcceptSchema: mark}), t.Context()
	dbtest.ExecAll(t, db.Pool, "INSERT INTO alembic_version VALUES ('"+mark+"')")
	_, checkErr := db.CheckSchema(ctx)
	for name, err := range map[string]error{
		"check": checkErr, "sync": db.Sync(ctx), "read": db.ReadEarlierSchema(ctx), "upgrade": db.UpgradeEarlierSchema(ctx),
	} {
		if image.KindOf(err) != image.Conflict {
			t.Errorf("%s: %v", name, err)
		}
	}
}
