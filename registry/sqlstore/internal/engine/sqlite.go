package engine

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	_ "embed" // the schema
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gofrs/flock"
	"github.com/pressly/goose/v3"
	"golang.org/x/sys/unix"
	driver "modernc.org/sqlite"
	code "modernc.org/sqlite/lib"
)

//go:embed glance/sqlite.sql
var sqliteGlance string

// sqlite locks the database when a write transaction begins, so SELECT ... FOR UPDATE is not needed.
type sqlite struct{}

// cacheSize is the page cache of a connection, in KiB. With the default of 2 MB, a list of 1,000 images reads most
// pages each time. With mmap_size, a read error would end the process.
const cacheSize = "cache_size(-16000)"

func (sqlite) open(a address, _ dialFunc, _ bool) (*sql.DB, error) {
	//mutate:replace TestSQLiteFilesAreReadableByTheirOwnerOnly makePrivate(a.path) => error(nil)
	if err := makePrivate(a.path); err != nil {
		return nil, fmt.Errorf("sqlstore: %w", err)
	}
	q := url.Values{
		"_txlock": {"immediate"},
		"_pragma": {"busy_timeout(5000)", "journal_mode(WAL)", "synchronous(FULL)", "foreign_keys(1)", cacheSize},
	}
	name := (&url.URL{Scheme: "file", Opaque: (&url.URL{Path: a.path}).EscapedPath(), RawQuery: q.Encode()}).String()
	unused, err := sql.Open("sqlite", name) // only the registered driver has the function glimpse_now
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(setupConnector{fileConnector{unused.Driver(), name}, a.setup}), unused.Close()
}

// fileConnector opens connections to one file.
type fileConnector struct {
	driver sqldriver.Driver
	name   string
}

func (c fileConnector) Connect(context.Context) (sqldriver.Conn, error) { return c.driver.Open(c.name) }

func (c fileConnector) Driver() sqldriver.Driver { return c.driver }

// creating allows one goroutine at a time to create a database file.
var creating sync.Mutex

// makePrivate creates a missing database file. It gives the file permissions for its owner only, because
// the database contains credentials. SQLite gives its additional files the same permissions.
//
// makePrivate never opens an existing file. When a process closes any descriptor of a file, it loses all its
// POSIX locks on this file, also those of SQLite. Another program would then delete the log with the newest
// records.
func makePrivate(path string) error {
	if err := createFile(path); err != nil {
		return err
	}
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} { // an earlier version has created some
		err := os.Chmod(path+suffix, 0o600)
		//mutate:false TestDatabaseOfAnotherUserIsAccepted
		if errors.Is(err, unix.EPERM) { // the file has another owner, and the node uses it through its group
			continue
		}
		if err != nil && (suffix == "" || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	return nil
}

// createFile creates an empty file if the path has none.
func createFile(path string) error {
	creating.Lock()
	defer creating.Unlock()
	st, err := os.Stat(path)
	if err == nil && !st.Mode().IsRegular() {
		return fmt.Errorf("%s is not a file", path)
	}
	//mutate:false registry/sqlstore/sqltest.TestSQLiteKeepsItsLocks
	if !errors.Is(err, fs.ErrNotExist) { // nil: the file exists
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

func (sqlite) txOptions() *sql.TxOptions { return nil }

func (sqlite) ForUpdate() string { return "" }

func (sqlite) CurrentTime() string { return "glimpse_now()" }

// SQLite has no server with a clock. In tests, that of the process is virtual.
func init() {
	driver.MustRegisterScalarFunction("glimpse_now", 0, func(*driver.FunctionContext, []sqldriver.Value) (sqldriver.Value, error) {
		return time.Now().UnixMicro(), nil
	})
}

func (sqlite) InsertIgnore() string { return "INSERT OR IGNORE INTO" }

func (sqlite) OnDuplicateKey(key, set string) string {
	return " ON CONFLICT (" + key + ") DO UPDATE SET " + set
}

// FormatTime writes six digits after the point, as Glance does.
func (sqlite) FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000000") }

func (sqlite) TextBytes(column string) string { return column }

func (sqlite) NormalizeID(id string) string { return id }

func (sqlite) classifyError(err error) errorClass {
	var e *driver.Error
	if !errors.As(err, &e) {
		return otherError
	}
	switch e.Code() {
	case code.SQLITE_CONSTRAINT_UNIQUE, code.SQLITE_CONSTRAINT_PRIMARYKEY:
		return duplicateKey
	}
	if e.Code() == code.SQLITE_IOERR_SHMSIZE { // opening a database needs a small file
		return diskFull
	}
	switch e.Code() & 0xff {
	case code.SQLITE_BUSY, code.SQLITE_LOCKED:
		return retryable
	case code.SQLITE_TOOBIG, code.SQLITE_MISMATCH:
		return invalidValue
	case code.SQLITE_FULL:
		return diskFull
	case code.SQLITE_READONLY, code.SQLITE_IOERR, code.SQLITE_CANTOPEN, code.SQLITE_INTERRUPT, code.SQLITE_CORRUPT, code.SQLITE_NOTADB:
		return unavailable
	}
	return otherError
}

func (sqlite) GooseDialect() goose.Dialect { return goose.DialectSQLite3 }

func (sqlite) Migrations(context.Context, *sql.DB) (fs.FS, error) {
	return fs.Sub(migrationFiles, "migrations/sqlite")
}

func (sqlite) GlanceSchema() string { return sqliteGlance }

// lockSchema locks a file beside the database.
func (sqlite) lockSchema(ctx context.Context, _ *sql.DB, a address) (func() error, error) {
	f := flock.New(a.path + ".lock")
	if _, err := f.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return nil, err
	}
	return f.Close, nil
}

func (sqlite) tablesQuery() string { return "SELECT name FROM sqlite_master WHERE type = 'table'" }

func (sqlite) IndexesQuery() string {
	return "SELECT tbl_name, name FROM sqlite_master WHERE type = 'index'"
}

// CreateIndex removes the lengths of prefixes, which SQLite does not support.
func (sqlite) CreateIndex(x Index) string {
	return "CREATE INDEX " + x.Name + " ON " + x.Table + " (" + strings.ReplaceAll(x.Columns, "(64)", "") + ")"
}

func (sqlite) ForceIndex(string) string { return "" }

// RowKey avoids the index of id, which only contains the rowid.
func (sqlite) RowKey() string { return "rowid" }

func (sqlite) KeepOrder() string { return "" }

func (sqlite) DropIndex(_, index string) string { return "DROP INDEX " + index }
