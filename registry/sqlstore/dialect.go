package sqlstore

import (
	"context"
	"database/sql"
	"io/fs"
	"time"

	"github.com/pressly/goose/v3"
)

// dialect contains the differences between MySQL and SQLite.
type dialect interface {
	// open returns a pool that connects with dial. With patient, statements have no time limit.
	open(a address, dial dialFunc, patient bool) (*sql.DB, error)
	// txOptions returns the options of a write transaction.
	txOptions() *sql.TxOptions
	// forUpdate returns the end of a SELECT that locks its rows.
	forUpdate() string
	// currentTime returns an expression for the database's clock in microseconds since 1970.
	currentTime() string
	// insertIgnore returns the start of an INSERT that does nothing if the key exists.
	insertIgnore() string
	// onDuplicateKey returns the end of an INSERT that updates the row if the key exists.
	onDuplicateKey(key, set string) string
	// formatTime returns a time in the format and the order of the columns.
	formatTime(t time.Time) string
	// textBytes returns an expression for the bytes of a text column.
	textBytes(column string) string
	// normalizeID returns the same text for all ids that the engine considers equal.
	normalizeID(id string) string
	// classifyError returns the class of a driver error.
	classifyError(err error) errorClass

	gooseDialect() goose.Dialect
	// migrations returns the scripts that create Glimpse's tables in this database.
	migrations(ctx context.Context, db *sql.DB) (fs.FS, error)
	glanceSchema() string
	// lockSchema prevents other nodes from changing the schema until unlock.
	lockSchema(ctx context.Context, db *sql.DB, a address) (unlock func() error, err error)
	// tablesQuery returns a query for the names of all tables.
	tablesQuery() string
	// indexesQuery returns a query for the table and name of all indexes.
	indexesQuery() string
	// createIndex returns a statement that lets others write meanwhile, if possible.
	createIndex(x index) string
	dropIndex(table, index string) string
	// forceIndex returns the hint to use an index, behind the name of a table, if the engine needs one.
	forceIndex(index string) string
	// rowKey returns the column of images that finds a row fastest. Every index contains it.
	rowKey() string
	// keepOrder returns the option of SELECT that keeps the order of the tables, if CROSS JOIN does not.
	keepOrder() string
}

// errorClass tells the caller how to handle an error.
type errorClass int

const (
	otherError   errorClass = iota
	retryable               // the database has rolled back the transaction; it can be repeated
	duplicateKey            // a row with this unique key exists
	invalidValue            // the column can't store the value
	unavailable             // the database does not answer or can't work
	diskFull                // the database can't write, but reads still work
	readOnly                // the server refuses writes, as a former primary does
)
