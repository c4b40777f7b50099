package engine

import (
	"context"
	"database/sql"
	"slices"
	"sync"
	"time"
)

const (
	// maxSpares is small enough that a probe uses each spare connection within silenceSeconds.
	maxSpares = 4
	// roomEvery is the time between two questions for the server's free connections, while the pool does not grow.
	roomEvery = 10 * time.Second
	// A server is crowded if less than a quarter of its connections is free, and fewer than ampleRoom.
	ampleRoom = 100
)

// spares decides which idle connections stay open. Each one stays for connIdle. A far node sends its probes over a few of them
// in turn, so these stay until connLife. All nodes share the server's limit, so they give connections back to a crowded server.
type spares struct {
	poolSize int // as configured

	mu      sync.Mutex
	allowed int       // from 1 to maxSpares
	asked   time.Time // for the server's free connections
	open    int       // connections of the pool at the last probe
}

func (s *spares) limit() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.allowed
}

// takeOldest returns the connection with the longest pause among the n idle connections that were used last.
func takeOldest(ctx context.Context, pool *sql.DB, n int) (*sql.Conn, error) {
	oldest, err := pool.Conn(ctx) // the pool offers the newest connection first
	if err != nil {
		return nil, err
	}
	var newer []*sql.Conn
	for len(newer)+1 < n && pool.Stats().Idle > 0 {
		c, err := pool.Conn(ctx)
		if err != nil {
			break
		}
		newer, oldest = append(newer, oldest), c
	}
	for _, c := range slices.Backward(newer) {
		_ = c.Close() // back to the pool, in the same order
	}
	return oldest, nil
}

// shareServer limits the idle connections from the time when the server is crowded until it has room again. c is a connection of the pool.
func (s *spares) shareServer(ctx context.Context, pool *sql.DB, c *sql.Conn) {
	if !s.isDue(pool.Stats().OpenConnections) {
		return
	}
	used, limit, err := countConnections(ctx, c)
	isCrowded := s.adapt(used, limit, err)
	if size := pool.Stats().MaxOpenConnections; !isCrowded && size < s.poolSize {
		pool.SetMaxOpenConns(size + 1) // sharingConnector enlarges the pool only after a new connection
	}
	idle := s.poolSize
	// The limit stays, because the background work of idle nodes would fill the server again within seconds.
	//mutate:false TestCrowdedServerGetsConnectionsBack
	if err == nil && s.limit() < maxSpares {
		idle = s.limit()
	}
	pool.SetMaxIdleConns(idle)
}

func (s *spares) isDue(open int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := open > max(s.open, 2) || (open > 1 || s.allowed < maxSpares) && time.Since(s.asked) >= roomEvery
	if s.open = open; due {
		s.asked = time.Now()
	}
	return due
}

// adapt takes the result of countConnections. The gap between its two limits keeps many nodes from growing and shrinking together.
func (s *spares) adapt(used, limit int, err error) (isCrowded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch free, wanted := limit-used, min((limit+3)/4, ampleRoom); {
	case err != nil: // a proxy may refuse the question
		s.allowed = min(s.allowed, 2)
	case free < wanted:
		s.allowed = max(s.allowed/2, 1)
		return true
	case free >= 2*wanted:
		s.allowed = min(s.allowed+1, maxSpares)
	}
	return false
}

// countConnections returns the figures of the server, or those of the account if it has fewer connections left.
func countConnections(ctx context.Context, q Querier) (used, limit int, err error) {
	var name string
	var own, ownLimit int
	if err := q.QueryRowContext(ctx, "SELECT @@max_connections, @@max_user_connections").Scan(&limit, &ownLimit); err != nil {
		return 0, 0, err
	}
	if err := q.QueryRowContext(ctx, "SHOW GLOBAL STATUS LIKE 'Threads_connected'").Scan(&name, &used); err != nil || ownLimit <= 0 {
		return used, limit, err
	}
	err = q.QueryRowContext(ctx, "SELECT COUNT(*) FROM information_schema.processlist WHERE user = SUBSTRING_INDEX(USER(), '@', 1)").Scan(&own)
	if ownLimit-own < limit-used {
		return own, ownLimit, err
	}
	return used, limit, err
}
