package sqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Config configures the connection to the database.
type Config struct {
	// URL is sqlite:PATH, mysql://user:password@host:port/database, or connection in a glance-api.conf, also with
	// parameters of SQLAlchemy or go-sql-driver/mysql. No error contains it, because of the password.
	URL          string
	MaxOpenConns int    // 0: 8; the minimum is 2
	AcceptSchema string // unknown schema revision that is accepted

	// UploadLease is the lifetime of an upload without RenewUpload; 0: one minute. The reaper waits twice as long.
	UploadLease time.Duration

	// EncryptionKey is Glance's metadata_encryption_key with 16, 24 or 32 bytes. "": no encryption.
	EncryptionKey string

	// Events builds the events of changes for the queues EventTargets. nil: no events.
	Events       registry.EventSource
	EventTargets []string

	// WarmCache returns the zones whose caches must have the data of an active image ("": any zone). The image is
	// queued when it becomes active, and for new zones. nil: no zones.
	WarmCache func(image.Image) []string

	// Trial refuses every deletion of stored data with registry.ErrTrial.
	Trial bool

	Log     *slog.Logger                        // nil: no log
	Observe func(op string, took time.Duration) // called after every operation; may be nil
}

func (c Config) withDefaults() Config {
	c.MaxOpenConns = max(cmp.Or(c.MaxOpenConns, 8), 2)
	c.UploadLease = cmp.Or(c.UploadLease, time.Minute)
	if c.Events == nil {
		c.Events = noEvents{}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Observe == nil {
		c.Observe = func(string, time.Duration) {}
	}
	return c
}

// configurePool sets the limits of a connection pool.
func (c Config) configurePool(pool *sql.DB) {
	pool.SetMaxOpenConns(c.MaxOpenConns)
	pool.SetMaxIdleConns(c.MaxOpenConns)
	pool.SetConnMaxLifetime(connLife)
}

// connLife is shorter than the idle timeout of usual proxies and firewalls.
const connLife = 3 * time.Minute

// connIdle ends connections that only a burst of requests has needed. The server has a limit for all nodes together.
const connIdle = 5 * time.Second

// DB is a registry in an SQL database. Several goroutines may use it at the same time.
type DB struct {
	config       Config
	address      address
	dialect      dialect
	pool         *sql.DB
	urlCipher    urlCipher
	monitor      *serverMonitor // nil for SQLite, which has no server
	opened       time.Time
	foundFull    atomic.Pointer[time.Time] // see IsFull
	knownIndexes knownIndexes
	limits       searchLimits
	pauses       schemaPauses
	diskNames    *diskNames
	holds        holdQueue
	quotaRoom    quotaRoom
	scans        sharedScans
	waits        io.Writer // see ReportWaitsTo

	user              atomic.Pointer[user]
	apart             atomic.Bool                        // see SetApart
	keepRules         atomic.Pointer[registry.KeepRules] // nil: no rules; see SetKeepRules
	walkedUpload      atomic.Int64                       // id of the last upload that walkUploads has returned
	nextFullSchedule  atomic.Int64                       // Unix time; see ScheduleAudits
	scheduledLocation atomic.Int64                       // id of a location up to which all have their audits; see ScheduleAudits
}

var _ registry.Registry = (*DB)(nil)

// Open connects to the database without changing it; see Sync. It returns Unavailable if there is no answer.
func Open(ctx context.Context, cfg Config) (*DB, error) {
	d, at, err := parseURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	urls, err := newURLCipher(cfg.EncryptionKey)
	if err != nil {
		return nil, err
	}
	db := &DB{config: cfg.withDefaults(), address: at, dialect: d, urlCipher: urls, opened: time.Now(), limits: defaultLimits, diskNames: newDiskNames()}
	db.pauses, db.scans.turn = defaultPauses, make(chan struct{}, 1)
	if err := db.connect(); err != nil {
		return nil, err
	}
	if err := db.Ping(ctx); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	db.warnIfPlain(ctx)
	return db, nil
}

// warnIfPlain logs a warning if the URL asks for TLS when possible, and the server has none.
func (db *DB) warnIfPlain(ctx context.Context) {
	if !db.address.prefersTLS() {
		return
	}
	var name, cipher string
	if err := db.pool.QueryRowContext(ctx, "SHOW STATUS LIKE 'Ssl_cipher'").Scan(&name, &cipher); err == nil && cipher == "" {
		db.config.Log.Warn("the database server offers no TLS: the connection is not encrypted. Turn on TLS in the server, or set ssl_mode=DISABLED in registry.url to accept this.")
	}
}

// connect opens the connection pool and starts the monitor of the server.
func (db *DB) connect() (err error) {
	if db.address.path != "" {
		if db.pool, err = db.dialect.open(db.address, nil, false); err == nil {
			db.config.configurePool(db.pool)
		}
		return err
	}
	m := newServerMonitor(db.config.Log)
	at := db.address
	at.monitor = m
	probe, err := db.dialect.open(at, m.dialProbe, false)
	if err != nil {
		return err
	}
	if db.pool, err = db.dialect.open(at, m.dial, false); err != nil {
		return errors.Join(err, probe.Close())
	}
	db.config.configurePool(db.pool)
	db.pool.SetConnMaxIdleTime(connIdle)
	db.pool.SetMaxIdleConns(1) // see sharingConnector
	db.monitor = m
	m.start(probe, db.pool)
	return nil
}

// Reachable reports whether the database answers, and since when. A background task checks the server every second,
// and notices a hanging one after a few. SQLite is always reachable.
func (db *DB) Reachable() (reachable bool, since time.Time) {
	if db.monitor == nil {
		return true, db.opened
	}
	return db.monitor.state()
}

// ReadOnly reports whether the server refuses writes because it is read-only, and since when.
func (db *DB) ReadOnly() (readOnly bool, since time.Time) {
	if db.monitor == nil {
		return false, db.opened
	}
	return db.monitor.writes.state()
}

// LacksQuorum reports whether the database is unreachable because the server can't work with the other servers of its group.
func (db *DB) LacksQuorum() bool {
	return db.monitor != nil && errors.Is(db.monitor.cause(), errNoQuorum)
}

// Ping returns an error if the database does not answer.
func (db *DB) Ping(ctx context.Context) error {
	defer db.observe("ping")()
	var one int
	return db.wrap(ctx, "ping", db.pool.QueryRowContext(ctx, "SELECT 1").Scan(&one))
}

// Close closes the connections.
func (db *DB) Close() error {
	if db.monitor == nil {
		return db.pool.Close()
	}
	return errors.Join(db.monitor.close(), db.pool.Close())
}

// observe starts the measurement of an operation. The returned function ends it.
func (db *DB) observe(op string) func() {
	start := time.Now()
	return func() { db.config.Observe(op, time.Since(start)) }
}

// openSlowPool opens a pool without time limits, for statements such as CREATE INDEX.
func (db *DB) openSlowPool(at address) (*sql.DB, error) {
	pool, err := db.dialect.open(at, dial, true)
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(4)
	return pool, nil
}
