package engine

import (
	"bytes"
	"context"
	"database/sql"
	"embed"
	"errors"
	"io"
	"io/fs"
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
// transaction would block its rows for hours. The pool closes or uses idle connections earlier, and a transaction that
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
	cfg.RejectReadOnly = false // see session
	cfg.MultiStatements = false
	cfg.Timeout = 0 // it would include the lookup of the name; the dialer has the limit
	cfg.DialFunc = dial
	if !patient {
		cfg.ReadTimeout, cfg.WriteTimeout = 30*time.Second, 30*time.Second
	}
	if err := cfg.Apply(mysql.Charset("utf8mb4", ""), mysql.BeforeConnect(a.applyLogin)); err != nil {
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
	//mutate:true TestTLSWithPrivateCA
	if a.triesTLS {
		c = &optionalTLS{Connector: c, config: cfg, hadTLS: a.hadTLS}
	}
	c = pausingConnector{sessionConnector{c, a.monitor}, a.pause}
	sharing := &sharingConnector{Connector: setupConnector{c, a.setup}}
	sharing.pool = sql.OpenDB(sharing)
	return sharing.pool, nil
}

func (mysqlDialect) txOptions() *sql.TxOptions {
	return &sql.TxOptions{Isolation: sql.LevelReadCommitted}
}

//mutate:replace registry/sqlstore.TestConformance/mariadb/images " FOR UPDATE" => ""
func (mysqlDialect) ForUpdate() string { return " FOR UPDATE" }

func (mysqlDialect) CurrentTime() string {
	return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', UTC_TIMESTAMP(6))"
}

func (mysqlDialect) InsertIgnore() string { return "INSERT IGNORE INTO" }

func (mysqlDialect) OnDuplicateKey(_, set string) string { return " ON DUPLICATE KEY UPDATE " + set }

func (mysqlDialect) FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05") }

func (mysqlDialect) TextBytes(column string) string { return "CAST(" + column + " AS BINARY)" }

func (mysqlDialect) NormalizeID(id string) string { return strings.ToLower(id) }

func (mysqlDialect) GooseDialect() goose.Dialect { return goose.DialectMySQL }

func (mysqlDialect) Migrations(ctx context.Context, db *sql.DB) (fs.FS, error) {
	files, err := fs.Sub(migrationFiles, "migrations/mysql")
	if err != nil {
		return nil, err
	}
	return matchCollation(ctx, db, files)
}

func (mysqlDialect) GlanceSchema() string { return mysqlGlance }

// lockSchema locks a row with a lease. If the node fails, others wait for at most half a minute.
func (mysqlDialect) lockSchema(ctx context.Context, db *sql.DB, _ address) (func() error, error) {
	isLocked := false
	l, err := lock.NewMySQLTableLocker(
		// A dump can lock all tables. The caller then reports the wait. A refused write is an error at once.
		lock.WithTableRetryPolicy(func(err error) bool {
			return isLocked || !isLockTimeout(err) && !LacksRight(err) && mysqlDialect{}.classifyError(err) != readOnly
		}),
		lock.WithTableName(LockTable),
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

func (mysqlDialect) IndexesQuery() string {
	return "SELECT DISTINCT table_name, index_name FROM information_schema.statistics WHERE table_schema = DATABASE()"
}

func (mysqlDialect) CreateIndex(x Index) string {
	return "CREATE INDEX " + x.Name + " ON " + x.Table + " (" + x.Columns + ") LOCK=NONE"
}

func (mysqlDialect) ForceIndex(index string) string { return " FORCE INDEX (" + index + ")" }

func (mysqlDialect) RowKey() string { return "id" }

func (mysqlDialect) KeepOrder() string { return "STRAIGHT_JOIN " }

func (mysqlDialect) DropIndex(table, index string) string {
	return "DROP INDEX " + index + " ON " + table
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
