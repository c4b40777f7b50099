package engine

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

const (
	probeEvery = time.Second // time between two probes
	probeTick  = 250 * time.Millisecond
	// maxSkipped is the number of probes in a row that other answers replace. Only a probe shows a read-only server.
	maxSkipped = 2
	// silentTicks is how long a server may send nothing during a query: 3 s. Ticks don't count while this process is
	// suspended, for example with its virtual machine.
	silentTicks = 12
	// slowTicks ends a probe that hangs while other connections work. The next probe opens a new connection.
	slowTicks = 4 * silentTicks
)

// errServerSilent is returned for every operation while the server does not answer.
var errServerSilent = errors.New("the database server does not answer")

// errProbeHangs says that a probe has got no answer, although the server has sent data on other connections.
var errProbeHangs = errors.New("the probe hangs")

// probeQuery has a table, because Galera and Group Replication answer queries without one even if they have no quorum.
const probeQuery = "SELECT @@read_only FROM (SELECT 1) one"

// serverMonitor detects a database server that no longer answers. Such a server may still
// accept connections, so each statement would wait for its own timeout.
//
// A background task sends a small query after each second without an answer. If the server
// sends nothing, serverMonitor closes all connections, so that running statements fail, and
// refuses new ones until a probe succeeds. Requests then fail immediately, and the
// recovering server does not receive many waiting requests at once.
type serverMonitor struct {
	log       *slog.Logger
	pool      *sql.DB // for requests
	probe     *sql.DB // has one connection, which is open only if all others are busy
	received  atomic.Int64
	inGroup   atomic.Bool  // the latest connection has reached a member of a replication group
	failed    atomic.Bool  // a statement has failed since the last probe, perhaps because of an outage
	slow      atomic.Int64 // probes in a row; see noteDuration
	held      atomic.Bool  // see Config.Held
	writes    writeWatch
	spares    spares
	roundTrip *roundTripMeter
	stop      context.CancelFunc
	done      chan struct{}

	mu     sync.Mutex
	reason error     // why the server can't be used; nil: it works
	since  time.Time // time of the last change of reason between nil and an error
	conns  map[*monitoredConn]struct{}
}

func newServerMonitor(log *slog.Logger) *serverMonitor {
	return &serverMonitor{
		log: log, writes: writeWatch{log: log}, spares: spares{allowed: maxSpares}, since: time.Now(),
		conns: map[*monitoredConn]struct{}{}, done: make(chan struct{}),
	}
}

// start sends probes until close is called.
func (w *serverMonitor) start(probe, pool *sql.DB) {
	probe.SetMaxOpenConns(1)
	probe.SetConnMaxIdleTime(connIdle)
	w.probe, w.pool = probe, pool
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	go func() {
		defer close(w.done)
		var turns probeTurns
		for wait := probeEvery; pause.For(ctx, wait) == nil; {
			inDoubt := w.failed.Swap(false) || w.cause() != nil
			life := connLife
			if inDoubt {
				life = connIdle // behind a load balancer, the next connection may reach a server that works
			}
			probe.SetConnMaxLifetime(life)
			if turns.isDue(w.received.Load(), inDoubt || w.roundTrip.isFar() || w.roundTrip.isRising()) {
				if err := w.checkServer(ctx); ctx.Err() == nil {
					w.setState(err)
				}
			}
			turns.received = w.received.Load()
			w.roundTrip.endTurn()
			wait = probeEvery
			if reachable, _ := w.state(); !reachable {
				wait = probeTick
			}
		}
	}()
}

// probeTurns saves the probes of a server that answers other statements.
type probeTurns struct {
	received int64 // at the end of the last turn
	skipped  int
}

func (p *probeTurns) isDue(received int64, isNeeded bool) bool {
	if p.skipped++; isNeeded || received == p.received || p.skipped > maxSkipped {
		p.skipped = 0
	}
	return p.skipped == 0
}

func (w *serverMonitor) close() error {
	w.stop()
	<-w.done
	return w.probe.Close()
}

// checkServer returns nil if the server can be used.
func (w *serverMonitor) checkServer(ctx context.Context) error {
	//mutate:false TestHeldPoolSendsNothingUntilItIsAdmitted
	if w.held.Load() {
		return errServerSilent
	}
	//mutate:false registry/sqlstore.TestSeveralPrimaries/no_quorum
	if errors.Is(w.cause(), errServerSilent) && w.waitsForGroup(ctx) {
		return errGroupSilent
	}
	err := w.probeServer(ctx)
	switch hangs := errors.Is(err, errProbeHangs); {
	case err == nil:
		w.writes.confirm(ctx, w.pool)
	case (hangs || errors.Is(err, errServerSilent)) && w.waitsForGroup(ctx):
		return errGroupSilent
	case hangs:
		return nil
	}
	return nameQuorum(err)
}

func (w *serverMonitor) probeServer(ctx context.Context) error {
	err := w.sendProbe(ctx, w.askPool)
	if err == nil || errors.Is(err, errServerSilent) || errors.Is(err, errProbeHangs) {
		return err
	}
	// Only the old connection may be broken. A second query opens a new one.
	received := w.received.Load()
	err = w.sendProbe(ctx, w.ask)
	var network net.Error
	switch {
	case isServerFull(err):
		return nil // too many connections: the open ones still work
	case dial.Explain(err) == dial.NoName: // says nothing about the server
	case errors.As(err, &network) && network.Timeout() && w.received.Load() == received: // the machine does not answer
		return errServerSilent
	}
	return err
}

// askPool sends a query over a connection of the pool, unless all of them stay busy. An idle node then needs only one connection:
// the server has a limit for all nodes together.
func (w *serverMonitor) askPool(ctx context.Context) error {
	isSlow := w.roundTrip.get() >= slowProbeTime/2 // after a wait for the pool, the answer would come too late
	if reachable, _ := w.state(); !reachable || isSlow && w.pool.Stats().Idle == 0 {
		return w.ask(ctx)
	}
	kept := 1
	//mutate:false TestProbesOfFarNodeKeepSparesOpen
	if w.roundTrip.isFar() {
		kept = w.spares.limit()
	}
	// The time suffices for a new connection, and ends before the server counts as silent.
	soon, cancel := context.WithTimeout(ctx, min(probeTick+10*w.roundTrip.get(), silentTicks*probeTick*2/3))
	defer cancel()
	c, err := takeOldest(soon, w.pool, kept)
	if err != nil {
		return w.ask(ctx)
	}
	defer c.Close()
	if err := w.measure(ctx, c); err != nil {
		return err
	}
	if w.slow.Load() == 0 { // further questions would delay the next probes
		w.spares.shareServer(ctx, w.pool, c)
	}
	return nil
}

func (w *serverMonitor) ask(ctx context.Context) error { return w.measure(ctx, w.probe) }

// measure sends the query of a probe, and repeats the query if the server seems further away than before.
func (w *serverMonitor) measure(ctx context.Context, q Querier) error {
	for i := 0; ; i++ {
		start := time.Now()
		if err := w.writes.readVariable(q.QueryRowContext(ctx, probeQuery)); err != nil {
			return err
		}
		if took := time.Since(start); i == rechecks || took >= slowProbeTime || !w.roundTrip.isRising() {
			w.noteDuration(took)
			return nil
		}
	}
}

// sendProbe waits for its answer as long as the server sends anything.
func (w *serverMonitor) sendProbe(ctx context.Context, query func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var err error
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		err = query(ctx)
	}()
	tick := time.NewTicker(probeTick)
	defer tick.Stop()
	received, silent := w.received.Load(), 0
	limit := slowTicks
	if w.inGroup.Load() { // without a quorum, new connections still receive data
		limit = silentTicks + 1
	}
	for range limit {
		select {
		case <-answered:
			return err
		case <-tick.C:
		}
		if now := w.received.Load(); now != received {
			received, silent = now, 0
			continue
		}
		if silent++; silent == silentTicks {
			break
		}
	}
	cancel()
	<-answered
	if silent == silentTicks {
		return errServerSilent
	}
	return errProbeHangs
}

// setState stores and logs the result of a probe, and disconnects from a silent server.
func (w *serverMonitor) setState(reason error) {
	w.mu.Lock()
	changed, before := (reason == nil) != (w.reason == nil), w.since
	if changed {
		w.since = time.Now()
	}
	learned := errors.Is(reason, ErrNoQuorum) && !errors.Is(w.reason, ErrNoQuorum) || dial.IsNews(w.reason, reason)
	w.reason = reason
	var dead []*monitoredConn
	if w.dialErrorLocked() != nil {
		dead = slices.Collect(maps.Keys(w.conns))
	}
	w.mu.Unlock()
	for _, c := range dead {
		_ = c.Close()
	}
	switch {
	case changed && reason != nil, learned:
		w.log.Warn("the database is unreachable: requests that need it get 503 until it answers again", "error", reason)
	case changed:
		w.log.Info("the database is reachable again", "outage_seconds", time.Since(before).Seconds())
	}
}

// dialErrorLocked returns an error for a silent server. One that refuses connections does so quickly, and may work
// again at any time.
func (w *serverMonitor) dialErrorLocked() error {
	if errors.Is(w.reason, errServerSilent) {
		return w.reason
	}
	return nil
}

// cause returns why the server can't be used, or nil.
func (w *serverMonitor) cause() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reason
}

// state reports whether the server can be used, and since when.
func (w *serverMonitor) state() (reachable bool, since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reason == nil, w.since
}

// dial opens a connection that is closed if the server becomes silent.
func (w *serverMonitor) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	w.mu.Lock()
	err := w.dialErrorLocked()
	w.mu.Unlock()
	if err != nil {
		return nil, err
	}
	c, err := w.dialProbe(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return w.watch(c.(*monitoredConn))
}

// watch registers a new connection, or closes it if the server has become silent during the handshake.
func (w *serverMonitor) watch(c *monitoredConn) (net.Conn, error) {
	w.mu.Lock()
	err := w.dialErrorLocked()
	if err == nil {
		w.conns[c] = struct{}{}
	}
	w.mu.Unlock()
	if err != nil {
		return nil, errors.Join(err, c.Close()) // Close needs the lock
	}
	return c, nil
}

// dialProbe opens a connection even if the server is silent.
func (w *serverMonitor) dialProbe(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &monitoredConn{Conn: c, monitor: w}, nil
}

// monitoredConn counts the data that the server sends.
type monitoredConn struct {
	net.Conn
	monitor *serverMonitor
}

func (c *monitoredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.monitor.received.Add(1)
	}
	return n, err
}

// SyscallConn allows the driver to detect a closed idle connection.
func (c *monitoredConn) SyscallConn() (syscall.RawConn, error) {
	return c.Conn.(syscall.Conn).SyscallConn()
}

func (c *monitoredConn) Close() error {
	c.monitor.mu.Lock()
	delete(c.monitor.conns, c)
	c.monitor.mu.Unlock()
	return c.Conn.Close()
}

// ackTimeout limits the time without a TCP acknowledgement. So a broken network is noticed before a slow query times
// out. A lost packet is sent three times before.
const ackTimeout = 2500 * time.Millisecond

// dialFunc opens a connection to a database server.
type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

var dialer = dial.Dialer{Timeout: 5 * time.Second, AckTimeout: ackTimeout}
