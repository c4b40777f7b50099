package sqlstore

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/backup"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/internal/urlcipher"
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

	// Host is a part of the place at which a node may delete stored data.
	Host Host

	// Held lets Open succeed without the server. Every operation fails as in an outage until Admit. SQLite can't be held.
	Held bool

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

// DB is an open SQL database with its parts; see parts.go. Several goroutines may use it at the same time.
type DB struct {
	*core
	engine.Server
	schema.Admin
	backup.Backups

	// Registry joins the parts through which a node changes images. A node writes only through its wrappers.
	Registry registry.Registry

	Images      *Images
	Uploads     *Uploads
	ImportTasks *ImportTasks
	Deletions   *Deletions
	Hashes      *Hashes
	Disks       *Disks
	Keeping     *Keeping
	Audits      *Audits
	Inventory   *Inventory
	Caches      *Caches
	Nodes       *Nodes
	Owners      *Owners
	Questions   *Questions
	Settings    *Settings
	Events      *Events
	Purger      *Purger
	Metadefs    registry.Metadefs
	Services    registry.ServiceLeases
}

// core is what all parts share: the connections, and the state that transactions need. It knows no part.
type core struct {
	config    Config
	pool      *engine.Pool
	dialect   engine.Dialect // of pool
	urlCipher urlcipher.Cipher
	quotaRoom quotaRoom
	scans     sharedScans
	shares    *pause.Slots // by image

	birth func(context.Context, engine.Querier) int64 // of pool; tests in virtual time have their own

	undecryptable atomic.Pointer[registry.ImageLocation] // see UndecryptableImage
	user          atomic.Pointer[user]
	apart         atomic.Bool                        // see SetApart
	keepRules     atomic.Pointer[registry.KeepRules] // nil: no rules; see SetKeepRules
}

// Open connects to the database without changing it; see Sync. It returns Unavailable if there is no answer.
func Open(ctx context.Context, cfg Config) (*DB, error) {
	if err := CheckURL(cfg.URL); err != nil {
		return nil, err
	}
	urls, err := urlcipher.New(cfg.EncryptionKey)
	if err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	pool, err := engine.Open(ctx, engine.Config{URL: cfg.URL, MaxOpenConns: cfg.MaxOpenConns, Log: cfg.Log, Observe: cfg.Observe, Held: cfg.Held})
	if err != nil {
		return nil, err
	}
	c := &core{config: cfg, pool: pool, dialect: pool.Dialect, urlCipher: urls, birth: pool.Birth}
	c.scans.turn = make(chan struct{}, 1)
	c.shares = newShares(cfg.MaxOpenConns)
	db := &DB{core: c}
	db.addParts()
	db.addInternalParts()
	db.Registry = joinedParts{
		db.Images, db.Uploads, db.ImportTasks, db.Deletions, db.Hashes, db.Disks, db.Inventory, db.Nodes, db.Owners,
		db.Services,
	}
	return db, nil
}

// Close closes the connections.
func (db *DB) Close() error { return db.pool.Close() }
