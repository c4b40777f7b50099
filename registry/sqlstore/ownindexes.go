package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"

	"glimpse/registry/image"
	"glimpse/registry/pause"
)

// ownIndexes belong to tables of Glimpse that released versions create without them. Nodes work without them, so no query may
// name one. They are no migration, because MySQL can't repeat a CREATE INDEX after an interruption.
var ownIndexes = []index{
	{tablePrefix + "location_bad", tablePrefix + "location", "bad, location_id"},
	{tablePrefix + "location_audits_damaged", tablePrefix + "location_audits", "damaged, location_id"},
	{tablePrefix + "members_confirmed", tablePrefix + "members", "confirmed"},
}

// indexerLease is the name of a lease that gives one node the next attempt.
const indexerLease = "indexer"

// findMissingOwnIndexes returns the missing indexes among ownIndexes, but not the indexes of missing tables.
func (db *DB) findMissingOwnIndexes(ctx context.Context, q querier) ([]index, error) {
	missing, err := db.findMissingIndexes(ctx, q, ownIndexes)
	if err != nil || len(missing) == 0 {
		return nil, db.wrap(ctx, "missing indexes", err)
	}
	tables, err := db.listTables(ctx, q)
	missing = slices.DeleteFunc(missing, func(x index) bool { return !slices.Contains(tables, x.table) })
	return missing, db.wrap(ctx, "missing indexes", err)
}

// TryOwnIndexes makes one attempt to add the indexes that Sync has left out.
func (db *DB) TryOwnIndexes(ctx context.Context) error {
	missing, err := db.findMissingOwnIndexes(ctx, db.pool)
	if err != nil || len(missing) == 0 {
		return err
	}
	return db.trySchemaChange(ctx, "add indexes", func(pool *sql.DB) error {
		_, err := db.addIndexes(ctx, pool, missing)
		return err
	})
}

// AddOwnIndexes adds the indexes that Sync has left out, while the node runs. It returns when they exist, when the database
// refuses them, or when ctx ends.
func (db *DB) AddOwnIndexes(ctx context.Context, node string) {
	for reported := false; ; {
		done, err := db.takeIndexerTurn(ctx, node)
		_, isBlocked := errors.AsType[*blockedError](err)
		switch {
		case done && reported:
			db.config.Log.Info("the missing indexes exist now")
			return
		case done, ctx.Err() != nil:
			return
		case isBlocked && !reported:
			reported = true
			db.config.Log.Info("the node works without an index, and adds it later", "reason", err)
		case err != nil && image.KindOf(err) != image.Unavailable:
			db.config.Log.Warn("an index could not be added, so background work reads whole tables: "+
				"grant the right INDEX, and run glimpse db sync", "error", err)
			return
		}
		if pause.For(ctx, db.pauses.indexer) != nil {
			return
		}
	}
}

func (db *DB) takeIndexerTurn(ctx context.Context, node string) (done bool, err error) {
	if missing, err := db.findMissingOwnIndexes(ctx, db.pool); err != nil || len(missing) == 0 {
		return err == nil, err
	}
	if _, isOurs, err := db.ClaimService(ctx, indexerLease, node, db.pauses.indexer, true); !isOurs {
		return false, err
	}
	err = db.TryOwnIndexes(ctx)
	return err == nil, err
}
