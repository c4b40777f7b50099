package engine

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/base/meter"

	"github.com/go-sql-driver/mysql"
)

// Config configures a Pool. All fields except Held are required.
type Config struct {
	URL          string // see CheckURL
	MaxOpenConns int
	Log          *slog.Logger
	Observe      func(op string, took time.Duration) // called after every operation
	Held         bool                                // the server counts as silent until Admit
}

// Server is the part of a Pool that describes the database server to a node.
type Server interface {
	CheckBinaryLog(ctx context.Context) error
	Ping(ctx context.Context) error
	Reachable() (reachable bool, since time.Time)
	ReadOnly() (readOnly bool, since time.Time)
	LacksQuorum() bool
	RefusesLogin() bool
	Fault() dial.Fault
	SetLogin(url string) error
	TryLogin(ctx context.Context, open func() error) error
	EndLoginPause()
	ShareAccount(nodes func() int)
	RoundTrip() time.Duration
	IsSlow() bool
	IsFull() bool
	CheckAccess(ctx context.Context, tryWrites bool) (Access, error)
}

// Pool has the connections to one database. Several goroutines may use it at the same time.
type Pool struct {
	*sql.DB // Reconnect replaces the value, so callers must not keep it
	Dialect Dialect

	config    Config
	address   address
	monitor   *serverMonitor // nil for SQLite, which has no server
	turn      chan struct{}  // see waitForTurn
	opened    time.Time
	roundTrip roundTripMeter
	foundFull atomic.Pointer[time.Time] // see IsFull
}

// Open connects to the database without changing it. It returns Unavailable if there is no answer.
func Open(ctx context.Context, cfg Config) (*Pool, error) {
	d, at, err := parseURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	at.newLogin, at.hadTLS, at.pause = new(atomic.Pointer[login]), new(atomic.Bool), new(loginPause)
	p := &Pool{Dialect: d, config: cfg, address: at, opened: time.Now(), turn: make(chan struct{}, 1)}
	// The monitor would take the time of the first lookup for the silence of the server.
	if host, _, _ := net.SplitHostPort(at.addr); at.network == "tcp" && !cfg.Held {
		if _, err := dial.Lookup(ctx, host); err != nil {
			return nil, p.Wrap(context.WithoutCancel(ctx), "ping", err) // also after ctx, the error names the lookup
		}
	}
	if err := p.connect(); err != nil {
		return nil, err
	}
	if cfg.Held {
		return p, nil
	}
	err = p.Ping(ctx)
	for i := 0; i < rechecks && err == nil && p.roundTrip.isFar() && p.RoundTrip() < slowProbeTime; i++ {
		err = p.Ping(ctx)
	}
	if errors.Is(err, mysql.ErrInvalidConn) && errors.Is(p.monitor.cause(), errServerSilent) {
		err = p.Wrap(ctx, "ping", p.monitor.cause()) // the monitor has closed the connection
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	p.warnIfPlain(ctx)
	return p, nil
}

// configurePool sets the limits of a connection pool.
func (c Config) configurePool(pool *sql.DB) {
	pool.SetMaxOpenConns(c.MaxOpenConns)
	pool.SetMaxIdleConns(c.MaxOpenConns)
	pool.SetConnMaxLifetime(connLife)
}

// connLife is shorter than the idle timeout of usual proxies and firewalls.
const connLife = 3 * time.Minute

// connIdle ends connections that only a burst of requests has needed. The server has a limit for all nodes; see spares.
const connIdle = 5 * time.Second

// warnIfPlain logs a warning if the URL asks for TLS when possible, and the server has none.
func (p *Pool) warnIfPlain(ctx context.Context) {
	if !p.address.prefersTLS() {
		return
	}
	var name, cipher string
	if err := p.DB.QueryRowContext(ctx, "SHOW STATUS LIKE 'Ssl_cipher'").Scan(&name, &cipher); err == nil && cipher == "" {
		p.config.Log.Warn("the database server offers no TLS: the connection is not encrypted. Turn on TLS in the server, or set ssl_mode=DISABLED in registry.url to accept this.")
	}
}

// connect opens the connection pool and starts the monitor of the server.
func (p *Pool) connect() (err error) {
	if p.address.path != "" {
		if p.DB, err = p.Dialect.open(p.address, nil, false); err == nil {
			p.config.configurePool(p.DB)
		}
		return err
	}
	m := newServerMonitor(p.config.Log)
	m.roundTrip, m.spares.poolSize = &p.roundTrip, p.config.MaxOpenConns
	if p.config.Held {
		m.hold()
	}
	at := p.address
	at.monitor = m
	probe, err := p.Dialect.open(at, m.dialProbe, false)
	if err != nil {
		return err
	}
	if p.DB, err = p.Dialect.open(at, m.dial, false); err != nil {
		return errors.Join(err, probe.Close())
	}
	p.config.configurePool(p.DB)
	p.DB.SetConnMaxIdleTime(connIdle)
	p.monitor = m
	m.start(probe, p.DB)
	return nil
}

// Reconnect replaces all connections by new ones that first run the script setup. No other goroutine may use p during the call.
func (p *Pool) Reconnect(setup string) error {
	if err := p.Close(); err != nil {
		return err
	}
	p.monitor = nil
	p.address.setup += setup
	return p.connect()
}

// HasServer returns false for SQLite.
func (p *Pool) HasServer() bool { return p.monitor != nil }

// Probe checks the server once, as the background task does. The result is nil if the server can be used.
func (p *Pool) Probe(ctx context.Context) error {
	if p.monitor == nil {
		return nil
	}
	return p.monitor.checkServer(ctx)
}

// Reachable reports whether the database answers, and since when. A background task checks the server every second,
// and notices a hanging one after a few. SQLite is always reachable.
func (p *Pool) Reachable() (reachable bool, since time.Time) {
	if p.monitor == nil {
		return true, p.opened
	}
	return p.monitor.state()
}

// ReadOnly reports whether the server refuses writes because it is read-only, and since when.
func (p *Pool) ReadOnly() (readOnly bool, since time.Time) {
	if p.monitor == nil {
		return false, p.opened
	}
	return p.monitor.writes.state()
}

// LacksQuorum reports whether the database is unreachable because the server can't work with the other servers of its group.
func (p *Pool) LacksQuorum() bool {
	return p.monitor != nil && errors.Is(p.monitor.cause(), ErrNoQuorum)
}

// Fault returns the step at which the probes of an unreachable database fail.
func (p *Pool) Fault() dial.Fault {
	if p.monitor == nil {
		return dial.Fault{}
	}
	return dial.Explain(p.monitor.cause())
}

// Ping returns an error if the database does not answer.
func (p *Pool) Ping(ctx context.Context) error {
	defer p.Observe("ping")()
	var one int
	return p.Wrap(ctx, "ping", p.DB.QueryRowContext(ctx, "SELECT 1").Scan(&one))
}

// Close closes the connections.
func (p *Pool) Close() error {
	if p.monitor == nil {
		return p.DB.Close()
	}
	return errors.Join(p.monitor.close(), p.DB.Close())
}

// Observe starts the measurement of an operation. The returned function ends it.
func (p *Pool) Observe(op string) func() {
	start := time.Now()
	return func() { p.config.Observe(op, time.Since(start)) }
}

// QueryRowContext is that of sql.DB, and counts as a wait of the transfer in ctx.
func (p *Pool) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	defer meter.Begin(ctx, meter.Database).End()
	return p.DB.QueryRowContext(ctx, query, args...)
}

// OpenSlowPool opens a pool without time limits, for statements such as CREATE INDEX. Each connection first runs the script setup.
func (p *Pool) OpenSlowPool(setup string) (*sql.DB, error) {
	at := p.address
	at.setup += setup
	pool, err := p.Dialect.open(at, dialer.DialContext, true)
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(4)
	return pool, nil
}

// LockSchema prevents other nodes from changing the schema until unlock. slow is a result of OpenSlowPool.
func (p *Pool) LockSchema(ctx context.Context, slow *sql.DB) (unlock func() error, err error) {
	return p.Dialect.lockSchema(ctx, slow, p.address)
}
