package schema

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/registry/sqlstore/internal/engine"

	"github.com/go-sql-driver/mysql"
)

// Indexes speed up sorted lists, by time and name for each visibility rule. The others find images by a rare value.
var Indexes = []engine.Index{
	{Name: engine.TablePrefix + "images_name", Table: "images", Columns: "deleted, name, created_at, id"},
	{Name: engine.TablePrefix + "images_owner_name", Table: "images", Columns: "owner, deleted, name, created_at, id"},
	{Name: engine.TablePrefix + "images_visibility_name", Table: "images", Columns: "visibility, deleted, name, created_at, id"},
	{Name: engine.TablePrefix + "images_created", Table: "images", Columns: "deleted, created_at, id"},
	{Name: engine.TablePrefix + "images_owner", Table: "images", Columns: "owner, deleted, created_at, id"},
	{Name: engine.TablePrefix + "images_visibility", Table: "images", Columns: "visibility, deleted, created_at, id"},
	{Name: engine.TablePrefix + "images_status", Table: "images", Columns: "status, deleted, id"},
	{Name: engine.TablePrefix + "images_size", Table: "images", Columns: "deleted, size, created_at, id"},
	{Name: engine.TablePrefix + "images_updated_at", Table: "images", Columns: "deleted, updated_at, created_at, id"},
	{Name: engine.TablePrefix + "images_disk_format", Table: "images", Columns: "disk_format, deleted, id"},
	{Name: engine.TablePrefix + "images_protected", Table: "images", Columns: "protected, deleted, id"},
	{Name: engine.TablePrefix + "members_member", Table: "image_members", Columns: "member, deleted, status, image_id"},
	{Name: engine.TablePrefix + "tags_value", Table: "image_tags", Columns: "value, deleted, image_id"},
	{Name: engine.TablePrefix + "properties_value", Table: "image_properties", Columns: "name, value(64), deleted, image_id"},
}

// Optimize adds all missing indexes and returns their names. Glance keeps working. Behind a dump, Optimize waits without the
// schema lock.
func (s *Schema) Optimize(ctx context.Context) (added []string, err error) {
	err = s.Change(ctx, "optimize", func(pool *sql.DB) error {
		own, err := s.findMissingOwnIndexes(ctx, pool)
		if err != nil {
			return err
		}
		names, err := s.addIndexes(ctx, pool, slices.Concat(Indexes, own))
		added = append(added, names...)
		return err
	})
	return added, err
}

// NeedsOptimize reports whether indexes are missing while the table of images has at least so many rows.
func (s *Schema) NeedsOptimize(ctx context.Context, minImages int) (bool, error) {
	missing, err := s.findMissingIndexes(ctx, s.pool, Indexes)
	if err != nil || len(missing) == 0 {
		return false, err
	}
	row, err := engine.QueryRow(ctx, s.pool, "SELECT 1 FROM images LIMIT 1 OFFSET ?", minImages-1)
	return row != nil, err
}

func (s *Schema) findMissingIndexes(ctx context.Context, q engine.Querier, wanted []engine.Index) ([]engine.Index, error) {
	have, err := s.listIndexes(ctx, q)
	return slices.DeleteFunc(slices.Clone(wanted), func(x engine.Index) bool {
		return slices.ContainsFunc(have, func(h engine.Index) bool { return h.Name == x.Name })
	}), err
}

func (s *Schema) addIndexes(ctx context.Context, pool *sql.DB, wanted []engine.Index) ([]string, error) {
	missing, err := s.findMissingIndexes(ctx, pool, wanted)
	if err != nil {
		return nil, err
	}
	var added []string
	for _, x := range missing {
		if err := s.createIndex(ctx, pool, x); err != nil {
			return added, s.markBlocked(ctx, "add the index "+x.Name+" to the table "+x.Table, err)
		}
		added = append(added, x.Name)
	}
	return added, nil
}

// indexTooLong contains the error numbers for an index with too long columns.
var indexTooLong = []uint16{1071, 1709}

// indexExists is error 1061 of MySQL.
const indexExists = 1061

var shorten = strings.NewReplacer("name,", "name(191),", "owner,", "owner(191),", "member,", "member(191),", "value,", "value(191),")

// createIndex creates an index. Old row formats allow 767 bytes per column, or 191 characters, which it then
// contains.
func (s *Schema) createIndex(ctx context.Context, pool *sql.DB, x engine.Index) error {
	_, err := pool.ExecContext(ctx, s.pool.Dialect.CreateIndex(x))
	var e *mysql.MySQLError
	if errors.As(err, &e) && slices.Contains(indexTooLong, e.Number) {
		x.Columns = shorten.Replace(x.Columns)
		_, err = pool.ExecContext(ctx, s.pool.Dialect.CreateIndex(x))
	}
	if errors.As(err, &e) && e.Number == indexExists { // the server completes the statement of a process that has ended
		return nil
	}
	return err
}

func (s *Schema) listIndexes(ctx context.Context, q engine.Querier) ([]engine.Index, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (engine.Index, error) {
		return engine.Index{Table: c[0].String, Name: c[1].String}, nil
	}, s.pool.Dialect.IndexesQuery())
}

// RemoveSchema removes Glimpse's tables and indexes, with the hashes and manifests. Glance and its records are not
// affected. Call Sync before using the registry again.
func (s *Schema) RemoveSchema(ctx context.Context) error {
	err := s.Change(ctx, "remove", func(pool *sql.DB) error {
		have, err := s.listIndexes(ctx, pool)
		if err != nil {
			return err
		}
		for _, x := range have {
			if strings.HasPrefix(x.Name, engine.TablePrefix) && !strings.HasPrefix(x.Table, engine.TablePrefix) {
				if _, err := pool.ExecContext(ctx, s.pool.Dialect.DropIndex(x.Table, x.Name)); err != nil {
					return s.markBlocked(ctx, "drop the index "+x.Name+" of the table "+x.Table, err)
				}
			}
		}
		names, err := s.pool.ListTables(ctx, pool)
		if err != nil {
			return err
		}
		// The version goes first. After an interruption, Sync then creates the tables that are missing.
		names = slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasPrefix(name, engine.TablePrefix) || name == engine.LockTable
		})
		return s.dropTables(ctx, pool, append([]string{VersionTable}, names...)...)
	})
	if err != nil {
		return err
	}
	// The table of the schema lock is removed last, after the lock is released.
	return s.repeatWhileBlocked(ctx, func() error {
		return s.withSchemaPool(ctx, "remove", func(pool *sql.DB) error { return s.dropTables(ctx, pool, engine.LockTable) })
	})
}

func (s *Schema) dropTables(ctx context.Context, pool *sql.DB, names ...string) error {
	for _, name := range names {
		if _, err := pool.ExecContext(ctx, "DROP TABLE IF EXISTS "+name); err != nil {
			return s.markBlocked(ctx, "drop the table "+name, err)
		}
	}
	return nil
}

// knownIndexes are those of Glimpse that exist. Others may add some, so an incomplete list is valid for a minute.
type knownIndexes struct {
	names   atomic.Pointer[map[string]bool]
	expires atomic.Int64 // Unix time
}

// reset makes the next list query the indexes again.
func (k *knownIndexes) reset() { k.names.Store(nil) }

// ForbidIndexes forbids the indexes for a minute. Other servers of a Galera cluster may still have them.
func (s *Schema) ForbidIndexes() {
	s.knownIndexes.store(map[string]bool{}, time.Now().Add(time.Minute))
}

func (k *knownIndexes) store(names map[string]bool, expires time.Time) {
	k.expires.Store(expires.Unix())
	k.names.Store(&names)
}

// UsableIndexes returns the names of the indexes that exist.
func (s *Schema) UsableIndexes(ctx context.Context) (map[string]bool, error) {
	k := &s.knownIndexes
	if names := k.names.Load(); names != nil && (len(*names) == len(Indexes) || time.Now().Unix() < k.expires.Load()) {
		return *names, nil
	}
	have, err := s.listIndexes(ctx, s.pool)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, x := range Indexes {
		if slices.ContainsFunc(have, func(h engine.Index) bool { return h.Name == x.Name }) {
			names[x.Name] = true
		}
	}
	k.store(names, time.Now().Add(time.Minute))
	return names, nil
}
