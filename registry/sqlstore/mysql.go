package sqlstore

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"embed"
	"errors"
	"io"
	"io/fs"
	"net"
	"path"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
)

//go:embed migrations
var migrationFiles embed.FS

//go:embed glance/mysql.sql
var mysqlGlance string

// mysqlDialect supports MySQL, MariaDB and Galera.
type mysqlDialect struct{}

// silenceSeconds is the time after which the server ends a silent connection. Otherwise a node that is cut off within a
// transaction would block its rows for hours. The pool closes idle connections earlier (connIdle), and a transaction that
// waits for such a row succeeds within maxRetryTime. MariaDB's limit for transactions alone is unknown to MySQL and to ProxySQL.
const silenceSeconds = "12"

func (mysqlDialect) open(a address, dial dialFunc, patient bool) (*sql.DB, error) {
	cfg, err := mysql.ParseDSN("/?" + a.args)
	if err != nil {
		return nil, errURL
	}
	cfg.Net, cfg.Addr, cfg.User, cfg.Passwd, cfg.DBName = a.network, a.addr, a.user, a.password, a.database
	if a.tls != nil {
		//mutate:replace TestTLSWithPrivateCA false => true
		cfg.TLS, cfg.AllowFallbackToPlaintext = a.tls.Clone(), false
	}
	cfg.Logger = &mysql.NopLogger{}
	cfg.ParseTime = patient    // the schema lock of goose needs it; other code reads times as text
	cfg.ClientFoundRows = true // RowsAffected then counts matched rows
	cfg.InterpolateParams = true
	cfg.RejectReadOnly = true
	cfg.MultiStatements = false
	cfg.Timeout = 5 * time.Second
	cfg.DialFunc = dial
	if !patient {
		cfg.ReadTimeout, cfg.WriteTimeout = 30*time.Second, 30*time.Second
	}
	if err := cfg.Apply(mysql.Charset("utf8mb4", "")); err != nil {
		return nil, errURL
	}
	if cfg.Params == nil {
		cfg.Params = map[string]string{}
	}
	cfg.Params["sql_mode"] = "'STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION'"
	cfg.Params["time_zone"] = "'+00:00'"
	cfg.Params["innodb_lock_wait_timeout"] = "10"
	//mutate:false TestSilentNodeLosesItsLocks
	if !patient && cfg.Params["wait_timeout"] == "" { // the URL may have it
		cfg.Params["wait_timeout"] = silenceSeconds
	}
	c, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, errURL
	}
	sharing := &sharingConnector{Connector: setupConnector{causalConnector{c}, a.setup}}
	sharing.pool = sql.OpenDB(sharing)
	return sharing.pool, nil
}

func (mysqlDialect) txOptions() *sql.TxOptions {
	return &sql.TxOptions{Isolation: sql.LevelReadCommitted}
}

//mutate:replace TestConformance/mariadb/images " FOR UPDATE" => ""
func (mysqlDialect) forUpdate() string { return " FOR UPDATE" }

func (mysqlDialect) currentTime() string {
	return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', UTC_TIMESTAMP(6))"
}

func (mysqlDialect) insertIgnore() string { return "INSERT IGNORE INTO" }

func (mysqlDialect) onDuplicateKey(_, set string) string { return " ON DUPLICATE KEY UPDATE " + set }

func (mysqlDialect) formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05") }

func (mysqlDialect) textBytes(column string) string { return "CAST(" + column + " AS BINARY)" }

func (mysqlDialect) normalizeID(id string) string { return strings.ToLower(id) }

func (mysqlDialect) classifyError(err error) errorClass {
	var e *mysql.MySQLError
	var n net.Error
	switch {
	case errors.As(err, &e):
		return classifyMySQLError(e.Number)
	case errors.Is(err, driver.ErrBadConn), errors.Is(err, mysql.ErrInvalidConn), errors.Is(err, sql.ErrConnDone), errors.Is(err, errServerSilent), errors.As(err, &n):
		return unavailable
	}
	return otherError
}

// classifyMySQLError classifies the error numbers of a server or of a proxy in front of it.
func classifyMySQLError(number uint16) errorClass {
	switch number {
	case 1213, 1205, 1020, 3101: // deadlock (Galera: certification), lock wait, record changed, certification of Group Replication
		return retryable
	case 1062, 1586:
		return duplicateKey
	case 1366, 1406, 1264, 1265: // not in the character set, too long, out of range, truncated
		return invalidValue
	case 1021, 1114: // of the server, of a table or of the temporary tables
		return diskFull
	case 1040, 1129, 1203, 1226, 1637, // too many connections or transactions
		1042, 1044, 1045, 1049, 1130, // the server refuses the connection
		1053, 1158, 1159, 1160, 1161, 1927, 3032, 3168, 4031, // the server or the connection ends
		1047, 1180, 3100, // no quorum in a Galera cluster or in Group Replication
		1290, 1792, 1836, 1874, // read-only, for example after a failover
		1317, 1969, 3024, // killed, too slow
		9001, 9002, 9004: // ProxySQL has no server for the statement
		return unavailable
	}
	// These are numbers of clients, so they come from a proxy: it has lost its connection to the server.
	//mutate:false TestOutageBehindProxy
	if number >= 2000 && number < 3000 {
		return unavailable
	}
	return otherError
}

func (mysqlDialect) gooseDialect() goose.Dialect { return goose.DialectMySQL }

func (mysqlDialect) migrations(ctx context.Context, db *sql.DB) (fs.FS, error) {
	files, err := fs.Sub(migrationFiles, "migrations/mysql")
	if err != nil {
		return nil, err
	}
	return matchCollation(ctx, db, files)
}

func (mysqlDialect) glanceSchema() string { return mysqlGlance }

// lockSchema locks a row with a lease. If the node fails, others wait for at most half a minute.
func (mysqlDialect) lockSchema(ctx context.Context, db *sql.DB, _ address) (func() error, error) {
	isLocked := false
	l, err := lock.NewMySQLTableLocker(
		// A dump can lock all tables. The caller then says what it waits for.
		lock.WithTableRetryPolicy(func(err error) bool { return isLocked || !isLockTimeout(err) }),
		lock.WithTableName(lockTable),
		lock.WithTableLockTimeout(250*time.Millisecond, 480),
		lock.WithTableUnlockTimeout(250*time.Millisecond, 40),
	)
	if err != nil {
		return nil, err
	}
	if err := l.Lock(ctx, db); err != nil {
		return nil, err
	}
	isLocked = true
	return func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		return l.Unlock(ctx, db)
	}, nil
}

func (mysqlDialect) tablesQuery() string {
	return "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE()"
}

func (mysqlDialect) indexesQuery() string {
	return "SELECT DISTINCT table_name, index_name FROM information_schema.statistics WHERE table_schema = DATABASE()"
}

func (mysqlDialect) createIndex(x index) string {
	return "CREATE INDEX " + x.name + " ON " + x.table + " (" + x.columns + ") LOCK=NONE"
}

func (mysqlDialect) forceIndex(index string) string { return " FORCE INDEX (" + index + ")" }

func (mysqlDialect) rowKey() string { return "id" }

func (mysqlDialect) keepOrder() string { return "STRAIGHT_JOIN " }

func (mysqlDialect) dropIndex(table, index string) string {
	return "DROP INDEX " + index + " ON " + table
}

// noSuchVariable is error 1193 of MySQL.
const noSuchVariable = 1193

// causalConnector opens sessions with causal reads. In a Galera cluster, they wait for earlier commits on other
// servers. Otherwise a node could read the old record after a write was announced. Other servers ignore or lack the
// variable.
type causalConnector struct{ driver.Connector }

func (c causalConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	_, err = conn.(driver.ExecerContext).ExecContext(ctx, "SET SESSION wsrep_sync_wait = 1", nil)
	var e *mysql.MySQLError
	if err != nil && !(errors.As(err, &e) && e.Number == noSuchVariable) {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// matchCollation returns migrations with the collation of Glance's tables. The server's default can differ, as after
// an upgrade to MariaDB 11.5, and MariaDB refuses to compare columns with different collations.
func matchCollation(ctx context.Context, db *sql.DB, files fs.FS) (fs.FS, error) {
	var collation string
	err := db.QueryRowContext(ctx, "SELECT collation_name FROM information_schema.columns WHERE table_schema = DATABASE()"+
		" AND table_name = 'images' AND column_name = 'id' AND character_set_name IN ('utf8', 'utf8mb3')").Scan(&collation)
	if errors.Is(err, sql.ErrNoRows) {
		return files, nil
	}
	return collatedFiles{files, collation}, err
}

// collatedFiles are migrations with a collation for new tables.
type collatedFiles struct {
	fs.FS
	collation string
}

func (c collatedFiles) Open(name string) (fs.File, error) {
	f, err := c.FS.Open(name)
	if err != nil || path.Ext(name) != ".sql" {
		return f, err
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	text = bytes.ReplaceAll(text, []byte("CHARSET=utf8mb3;"), []byte("CHARSET=utf8mb3 COLLATE="+c.collation+";"))
	return collatedFile{f, bytes.NewReader(text)}, nil
}

type collatedFile struct {
	fs.File
	text *bytes.Reader
}

func (c collatedFile) Read(b []byte) (int, error) { return c.text.Read(b) }
