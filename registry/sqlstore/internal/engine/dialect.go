package engine

import (
	"context"
	"database/sql"
	"io/fs"
	"time"

	"github.com/pressly/goose/v3"
)

// Dialect contains the differences between MySQL and SQLite.
type Dialect interface {
	// open returns a pool that connects with dial. With patient, statements have no time limit.
	open(a address, dial dialFunc, patient bool) (*sql.DB, error)
	// txOptions returns the options of a write transaction.
	txOptions() *sql.TxOptions
	// ForUpdate returns the end of a SELECT that locks its rows.
	ForUpdate() string
	// CurrentTime returns an expression for the database's clock in microseconds since 1970.
	CurrentTime() string
	// InsertIgnore returns the start of an INSERT that does nothing if the key exists.
	InsertIgnore() string
	// OnDuplicateKey returns the end of an INSERT that updates the row if the key exists.
	OnDuplicateKey(key, set string) string
	// FormatTime returns a time in the format and the order of the columns.
	FormatTime(t time.Time) string
	// TextBytes returns an expression for the bytes of a text column.
	TextBytes(column string) string
	// NormalizeID returns the same text for all ids that the engine considers equal.
	NormalizeID(id string) string
	// classifyError returns the class of a driver error.
	classifyError(err error) errorClass

	GooseDialect() goose.Dialect
	// Migrations returns the scripts that create Glimpse's tables in this database.
	Migrations(ctx context.Context, db *sql.DB) (fs.FS, error)
	GlanceSchema() string
	// lockSchema prevents other nodes from changing the schema until unlock.
	lockSchema(ctx context.Context, db *sql.DB, a address) (unlock func() error, err error)
	// tablesQuery returns a query for the names of all tables.
	tablesQuery() string
	// IndexesQuery returns a query for the table and name of all indexes.
	IndexesQuery() string
	// CreateIndex returns a statement that lets others write meanwhile, if possible.
	CreateIndex(x Index) string
	DropIndex(table, index string) string
	// ForceIndex returns the hint to use an index, behind the name of a table, if the engine needs one.
	ForceIndex(index string) string
	// RowKey returns the column of images that finds a row fastest. Every index contains it.
	RowKey() string
	// KeepOrder returns the option of SELECT that keeps the order of the tables, if CROSS JOIN does not.
	KeepOrder() string
}

// Index is an additional index of Glimpse.
type Index struct{ Name, Table, Columns string }

const (
	// TablePrefix begins the names of all tables and indexes of Glimpse.
	TablePrefix = "glimpse_"
	// LockTable has the row that LockSchema locks on a server.
	LockTable = TablePrefix + "schema_lock"
)
