package engine

import (
	"context"
	"database/sql/driver"
	"errors"
	"net"
	"sync"

	"glimpse/registry/base/pause"

	"github.com/go-sql-driver/mysql"
)

// connectError is any failure to open a session. The request has had no part in it, so it is always an outage.
type connectError struct{ error }

func (e connectError) Unwrap() error { return e.error }

// isRefusal reports whether a server works, but the login or the handshake of TLS fails. An operator must then act.
func isRefusal(err error) bool {
	if hasNumber(err, refusedLater...) {
		return true
	}
	failed, ok := errors.AsType[connectError](err)
	if !ok {
		return false
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" { // an alert of TLS
		return true
	}
	class := mysqlDialect{}.classifyError(failed.error)
	return class != unavailable && class != retryable
}

// pausingConnector marks the errors of new connections, and opens none during the pause after a refusal.
type pausingConnector struct {
	driver.Connector
	pause *loginPause
}

func (c pausingConnector) Connect(ctx context.Context) (conn driver.Conn, err error) {
	err = c.pause.try(func() (err error) {
		if conn, err = c.Connector.Connect(ctx); err != nil && ctx.Err() == nil {
			return connectError{err}
		}
		return err
	})
	return conn, err
}

// wrongCredentials is the SQLSTATE of a refused user or password.
const wrongCredentials = "28000"

// loginPause delays the logins of all connections of a Pool after a refusal. A server blocks an account after some
// wrong passwords of all nodes together, and a machine after some incomplete handshakes. These blocks outlast their
// cause. Other refusals, as for a locked account, do no harm, so the pause after them keeps its shortest length.
type loginPause struct {
	mu      sync.Mutex
	delay   pause.Refusal
	nodes   func() int // that share the account; nil: one
	refused error      // the last refusal; nil after a success
	trying  bool       // the single login after a pause is running
	round   int        // logins that began in the same round count as one refusal
}

// try calls login, or returns the last refusal during a pause.
func (p *loginPause) try(login func() error) error {
	p.mu.Lock()
	round, isTrial := p.round, p.refused != nil
	//mutate:false TestRefusedLoginsPause
	if isTrial && (p.trying || p.delay.Err(p.sharersLocked(), true) != nil) {
		defer p.mu.Unlock()
		return p.refused
	}
	p.trying = isTrial
	p.mu.Unlock()

	err := login()

	p.mu.Lock()
	defer p.mu.Unlock()
	if round != p.round {
		return err
	}
	switch p.trying = false; {
	case err == nil && isTrial:
		p.endLocked()
	case isRefusal(err):
		if e, ok := errors.AsType[*mysql.MySQLError](err); ok && string(e.SQLState[:]) != wrongCredentials {
			p.delay.Clear()
		}
		p.delay.Record(err)
		p.refused = err
		p.round++
	}
	return err
}

// sharersLocked returns the number of nodes whose refusals the server adds up.
func (p *loginPause) sharersLocked() int {
	if p.nodes == nil || !errors.As(p.refused, new(*mysql.MySQLError)) {
		return 1
	}
	return p.nodes()
}

func (p *loginPause) endLocked() {
	p.delay.Clear()
	p.refused, p.trying = nil, false
	p.round++
}

// TryLogin calls open, which opens another Pool with the same account, as one of the logins of p. During the pause
// after a refusal, it returns that refusal instead.
func (p *Pool) TryLogin(ctx context.Context, open func() error) error {
	return p.Wrap(ctx, "connect", p.address.pause.try(open))
}

// EndLoginPause lets the next connection try its login at once.
func (p *Pool) EndLoginPause() {
	p.address.pause.mu.Lock()
	defer p.address.pause.mu.Unlock()
	p.address.pause.endLocked()
}

// ShareAccount makes the pause after a wrong password grow with the number of nodes. nodes must not wait.
func (p *Pool) ShareAccount(nodes func() int) {
	p.address.pause.mu.Lock()
	defer p.address.pause.mu.Unlock()
	p.address.pause.nodes = nodes
}
