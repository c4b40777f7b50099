package engine

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

// tooManyConnections are the errors of a server that accepts no further connection, at all or of this user.
var tooManyConnections = []uint16{1040, 1203, 1226}

func isServerFull(err error) bool { return hasNumber(err, tooManyConnections...) }

// sharingConnector adapts the pool to a server with too few connections for all nodes. Requests then wait for those
// of their node. Each new connection that the server accepts allows another one. A node without any waits until others
// have closed their idle ones.
//
// A node that opens busyConnects within a second keeps its idle connections until spares limits them again.
type sharingConnector struct {
	driver.Connector
	pool *sql.DB

	mu   sync.Mutex
	full bool
	most int // configured size of the pool

	opened int // connections since a time
	since  time.Time
}

const busyConnects = 10

// firstTimeout limits the wait for the first connection. When many nodes start together, those that came first close
// their spare connections only after their start.
const firstTimeout = 2 * time.Minute

func (c *sharingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	for end := time.Now().Add(firstTimeout); isServerFull(err) && c.pool.Stats().OpenConnections == 1 && time.Now().Before(end); {
		if pause.For(ctx, probeTick) != nil {
			break
		}
		full := err
		if conn, err = c.Connector.Connect(ctx); err != nil && ctx.Err() != nil {
			err = full // the cause of the wait
			break
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.since) > time.Second {
		c.opened, c.since = 0, now
	}
	if c.opened++; c.opened == busyConnects {
		c.pool.SetMaxIdleConns(c.pool.Stats().MaxOpenConnections)
	}
	switch s := c.pool.Stats(); {
	case isServerFull(err) && s.OpenConnections > 1: // the count includes the refused connection
		if !c.full {
			c.full, c.most = true, s.MaxOpenConnections
		}
		c.pool.SetMaxOpenConns(s.OpenConnections - 1)
		//mutate:replace TestRequestsShareConnectionsOfFullServer driver.ErrBadConn => err
		return nil, driver.ErrBadConn // the pool tries again, and waits for an open connection
	case err == nil && c.full:
		c.full = s.MaxOpenConnections+1 < c.most
		c.pool.SetMaxOpenConns(min(s.MaxOpenConnections+1, c.most))
		c.pool.SetMaxIdleConns(s.MaxOpenConnections + 1) // the smaller pool has reduced it
	}
	return conn, err
}
