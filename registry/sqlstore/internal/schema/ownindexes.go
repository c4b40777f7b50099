package schema

import (
	"context"
	"database/sql"
	"errors"
	"slices"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// ownIndexes belong to tables of Glimpse that released versions create without them. Nodes work without them, so no query may
// name one. They are no migration, because MySQL can't repeat a CREATE INDEX after an interruption.
var ownIndexes = []engine.Index{
	{Name: engine.TablePrefix + "location_bad", Table: engine.TablePrefix + "location", Columns: "bad, location_id"},
	{Name: engine.TablePrefix + "location_audits_damaged", Table: engine.TablePrefix + "location_audits", Columns: "damaged, location_id"},
	{Name: engine.TablePrefix + "members_confirmed", Table: engine.TablePrefix + "members", Columns: "confirmed"},
}

// indexerLease is the name of a lease that gives one node the next attempt.
const indexerLease = "indexer"

// findMissingOwnIndexes returns the missing indexes among ownIndexes, but not the indexes of missing tables.
func (s *Schema) findMissingOwnIndexes(ctx context.Context, q engine.Querier) ([]engine.Index, error) {
	missing, err := s.findMissingIndexes(ctx, q, ownIndexes)
	if err != nil || len(missing) == 0 {
		return nil, s.pool.Wrap(ctx, "missing indexes", err)
	}
	tables, err := s.pool.ListTables(ctx, q)
	missing = slices.DeleteFunc(missing, func(x engine.Index) bool { return !slices.Contains(tables, x.Table) })
	return missing, s.pool.Wrap(ctx, "missing indexes", err)
}

// TryOwnIndexes makes one attempt to add the indexes that Sync has left out.
func (s *Schema) TryOwnIndexes(ctx context.Context) error {
	missing, err := s.findMissingOwnIndexes(ctx, s.pool)
	if err != nil || len(missing) == 0 {
		return err
	}
	return s.trySchemaChange(ctx, "add indexes", func(pool *sql.DB) error {
		_, err := s.addIndexes(ctx, pool, missing)
		return err
	})
}

// AddOwnIndexes adds the indexes that Sync has left out, while the node runs. It returns when they exist, when the database
// refuses them, or when ctx ends.
func (s *Schema) AddOwnIndexes(ctx context.Context, node string) {
	for reported := false; ; {
		done, err := s.takeIndexerTurn(ctx, node)
		_, isBlocked := errors.AsType[*blockedError](err)
		switch {
		case done && reported:
			s.config.Log.Info("the missing indexes exist now")
			return
		case done, ctx.Err() != nil:
			return
		case isBlocked && !reported:
			reported = true
			s.config.Log.Info("the node works without an index, and adds it later", "reason", err)
		case err != nil && image.KindOf(err) != image.Unavailable:
			s.config.Log.Warn("an index could not be added, so background work reads whole tables: "+
				"grant the right INDEX, and run glimpse db sync", "error", err)
			return
		}
		if pause.For(ctx, s.pauses.indexer) != nil {
			return
		}
	}
}

func (s *Schema) takeIndexerTurn(ctx context.Context, node string) (done bool, err error) {
	if missing, err := s.findMissingOwnIndexes(ctx, s.pool); err != nil || len(missing) == 0 {
		return err == nil, err
	}
	if _, isOurs, err := s.config.ClaimService(ctx, indexerLease, node, s.pauses.indexer, true); !isOurs {
		return false, err
	}
	err = s.TryOwnIndexes(ctx)
	return err == nil, err
}
