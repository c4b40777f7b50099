package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
)

// index is an additional index of Glimpse.
type index struct{ name, table, columns string }

// indexes speed up sorted lists, by time and name for each visibility rule. The others find images by a rare value.
var indexes = []index{
	{tablePrefix + "images_name", "images", "deleted, name, created_at, id"},
	{tablePrefix + "images_owner_name", "images", "owner, deleted, name, created_at, id"},
	{tablePrefix + "images_visibility_name", "images", "visibility, deleted, name, created_at, id"},
	{tablePrefix + "images_created", "images", "deleted, created_at, id"},
	{tablePrefix + "images_owner", "images", "owner, deleted, created_at, id"},
	{tablePrefix + "images_visibility", "images", "visibility, deleted, created_at, id"},
	{tablePrefix + "images_status", "images", "status, deleted, id"},
	{tablePrefix + "images_size", "images", "deleted, size, created_at, id"},
	{tablePrefix + "images_updated_at", "images", "deleted, updated_at, created_at, id"},
	{tablePrefix + "images_disk_format", "images", "disk_format, deleted, id"},
	{tablePrefix + "images_protected", "images", "protected, deleted, id"},
	{tablePrefix + "members_member", "image_members", "member, deleted, status, image_id"},
	{tablePrefix + "tags_value", "image_tags", "value, deleted, image_id"},
	{tablePrefix + "properties_value", "image_properties", "name, value(64), deleted, image_id"},
}

// Optimize adds all missing indexes and returns their names. Glance keeps working. Behind a dump, Optimize waits without the
// schema lock.
func (db *DB) Optimize(ctx context.Context) (added []string, err error) {
	err = db.changeSchema(ctx, "optimize", func(pool *sql.DB) error {
		own, err := db.findMissingOwnIndexes(ctx, pool)
		if err != nil {
			return err
		}
		names, err := db.addIndexes(ctx, pool, slices.Concat(indexes, own))
		added = append(added, names...)
		return err
	})
	return added, err
}

func (db *DB) findMissingIndexes(ctx context.Context, q querier, wanted []index) ([]index, error) {
	have, err := db.listIndexes(ctx, q)
	return slices.DeleteFunc(slices.Clone(wanted), func(x index) bool {
		return slices.ContainsFunc(have, func(h index) bool { return h.name == x.name })
	}), err
}

func (db *DB) addIndexes(ctx context.Context, pool *sql.DB, wanted []index) ([]string, error) {
	missing, err := db.findMissingIndexes(ctx, pool, wanted)
	if err != nil {
		return nil, err
	}
	var added []string
	for _, x := range missing {
		if err := db.createIndex(ctx, pool, x); err != nil {
			return added, db.markBlocked(ctx, "add the index "+x.name+" to the table "+x.table, err)
		}
		added = append(added, x.name)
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
func (db *DB) createIndex(ctx context.Context, pool *sql.DB, x index) error {
	_, err := pool.ExecContext(ctx, db.dialect.createIndex(x))
	var e *mysql.MySQLError
	if errors.As(err, &e) && slices.Contains(indexTooLong, e.Number) {
		x.columns = shorten.Replace(x.columns)
		_, err = pool.ExecContext(ctx, db.dialect.createIndex(x))
	}
	if errors.As(err, &e) && e.Number == indexExists { // the server completes the statement of a process that has ended
		return nil
	}
	return err
}

func (db *DB) listIndexes(ctx context.Context, q querier) ([]index, error) {
	return queryRows(ctx, q, func(c []cell) (index, error) { return index{table: c[0].String, name: c[1].String}, nil }, db.dialect.indexesQuery())
}

// RemoveSchema removes Glimpse's tables and indexes, with the hashes and manifests. Glance and its records are not
// affected. Call Sync before using the registry again.
func (db *DB) RemoveSchema(ctx context.Context) error {
	err := db.changeSchema(ctx, "remove", func(pool *sql.DB) error {
		have, err := db.listIndexes(ctx, pool)
		if err != nil {
			return err
		}
		for _, x := range have {
			if strings.HasPrefix(x.name, tablePrefix) && !strings.HasPrefix(x.table, tablePrefix) {
				if _, err := pool.ExecContext(ctx, db.dialect.dropIndex(x.table, x.name)); err != nil {
					return db.markBlocked(ctx, "drop the index "+x.name+" of the table "+x.table, err)
				}
			}
		}
		names, err := db.listTables(ctx, pool)
		if err != nil {
			return err
		}
		// The version goes first. After an interruption, Sync then creates the tables that are missing.
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, tablePrefix) || name == lockTable })
		return db.dropTables(ctx, pool, append([]string{versionTable}, names...)...)
	})
	if err != nil {
		return err
	}
	// The table of the schema lock is removed last, after the lock is released.
	return db.repeatWhileBlocked(ctx, func() error {
		return db.withSchemaPool(ctx, "remove", func(pool *sql.DB) error { return db.dropTables(ctx, pool, lockTable) })
	})
}

func (db *DB) dropTables(ctx context.Context, pool *sql.DB, names ...string) error {
	for _, name := range names {
		if _, err := pool.ExecContext(ctx, "DROP TABLE IF EXISTS "+name); err != nil {
			return db.markBlocked(ctx, "drop the table "+name, err)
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

// setMissing forbids the indexes for a minute. Other servers of a Galera cluster may still have them.
func (k *knownIndexes) setMissing() { k.store(map[string]bool{}, time.Now().Add(time.Minute)) }

func (k *knownIndexes) store(names map[string]bool, expires time.Time) {
	k.expires.Store(expires.Unix())
	k.names.Store(&names)
}

// usableIndexes returns the names of the indexes that exist.
func (db *DB) usableIndexes(ctx context.Context) (map[string]bool, error) {
	k := &db.knownIndexes
	if names := k.names.Load(); names != nil && (len(*names) == len(indexes) || time.Now().Unix() < k.expires.Load()) {
		return *names, nil
	}
	have, err := db.listIndexes(ctx, db.pool)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, x := range indexes {
		if slices.ContainsFunc(have, func(h index) bool { return h.name == x.name }) {
			names[x.name] = true
		}
	}
	k.store(names, time.Now().Add(time.Minute))
	return names, nil
}

// isMissingIndex reports whether a query failed because FORCE INDEX named an index that does not exist.
func isMissingIndex(err error) bool {
	var e *mysql.MySQLError
	return errors.As(err, &e) && e.Number == 1176
}
