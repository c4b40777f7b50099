package schema

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// In MySQL and MariaDB, a change of a table waits for all transactions that have used the table, and all later statements on
// the table wait behind the change. A dump is such a transaction, and can take hours. So a change gives up after a second, and
// tries again later.

// shortLockWait sets the lowest limit that MySQL accepts.
const shortLockWait = "SET SESSION lock_wait_timeout = 1;\n"

// schemaPauses separate blocked attempts, because each one delays requests.
type schemaPauses struct {
	// quiet keeps the schema lock after an attempt, so that the delayed requests end before the attempt of another process.
	quiet time.Duration
	// retry is the time without the schema lock between two attempts of a process.
	retry time.Duration
	// indexer is the time between two attempts of all running nodes together.
	indexer time.Duration
}

var defaultPauses = schemaPauses{quiet: time.Second, retry: 4 * time.Second, indexer: 10 * time.Second}

// blockedError says that another session has prevented a change of the schema. The change can be repeated.
type blockedError struct {
	change string // such as "add the index x to the table y"
	err    error
}

func (e *blockedError) Error() string {
	return "another session of the database, such as a dump or a long transaction, has blocked an attempt to " + e.change
}

func (e *blockedError) Unwrap() error { return e.err }

// markBlocked returns a blockedError if a change has failed because of a lock, and otherwise err. The caller holds the schema lock.
func (s *Schema) markBlocked(ctx context.Context, change string, err error) error {
	if err == nil || !s.pool.IsRetryable(err) {
		return err
	}
	_ = pause.For(ctx, s.pauses.quiet) // the caller notices the end of ctx
	blocked := &blockedError{change, err}
	return image.Wrap(image.Unavailable, blocked, blocked.Error())
}

// Change repeats trySchemaChange while other sessions block fn, and says what it waits for.
func (s *Schema) Change(ctx context.Context, op string, fn func(pool *sql.DB) error) error {
	return s.repeatWhileBlocked(ctx, func() error { return s.trySchemaChange(ctx, op, fn) })
}

func (s *Schema) repeatWhileBlocked(ctx context.Context, attempt func() error) error {
	for reported := ""; ; {
		err := attempt()
		blocked, isBlocked := errors.AsType[*blockedError](err)
		if isBlocked && blocked.change != reported {
			reported = blocked.change
			s.reportWait("waiting to " + blocked.change + ": another session, such as a dump or a long transaction, holds a lock. " +
				s.describeOldestTransaction(ctx))
		}
		if isBlocked && pause.For(ctx, s.pauses.retry) == nil {
			continue
		}
		if err != nil && ctx.Err() != nil && reported != "" {
			return image.Errorf(image.Unavailable, "interrupted after a wait to %s: %w", reported, ctx.Err())
		}
		return err
	}
}

// trySchemaChange calls fn while it holds the schema lock. Statements in the pool have no time limit, but wait only briefly
// for a table.
func (s *Schema) trySchemaChange(ctx context.Context, op string, fn func(pool *sql.DB) error) error {
	defer s.pool.Observe(op)()
	defer s.knownIndexes.reset()
	return s.withSchemaPool(ctx, op, func(pool *sql.DB) error {
		unlock, err := s.pool.LockSchema(ctx, pool)
		if err != nil {
			return s.markBlocked(ctx, "lock the schema", err)
		}
		err = fn(pool)
		// A dump that has locked all tables meanwhile prevents this. The result of fn stands, and the lock expires.
		if unlockErr := unlock(); unlockErr != nil {
			s.config.Log.Warn("the schema lock was not released", "error", unlockErr)
		}
		return err
	})
}

func (s *Schema) withSchemaPool(ctx context.Context, op string, fn func(pool *sql.DB) error) (err error) {
	defer func() { err = s.pool.Wrap(ctx, op, err) }()
	variables, err := s.pool.ReadVariables(ctx, s.pool, "wsrep_on")
	if err != nil {
		return err
	}
	var setup string
	// Galera does not wait: it ends the other transactions. A change must not fail there on one server alone.
	//mutate:false TestRequestsContinueWhileOptimizeWaits
	if s.pool.HasServer() && variables["wsrep_on"] != "ON" {
		setup = shortLockWait
	}
	pool, err := s.pool.OpenSlowPool(setup)
	if err != nil {
		return err
	}
	return errors.Join(fn(pool), pool.Close())
}

// describeOldestTransaction names the likely cause of a wait. It leaves out the statement, which may contain secrets.
func (s *Schema) describeOldestTransaction(ctx context.Context) string {
	if !s.pool.HasServer() {
		return "Another program writes to the file"
	}
	c, err := engine.QueryRow(ctx, s.pool, "SELECT p.id, p.user, p.host FROM information_schema.innodb_trx t"+
		" JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id WHERE p.id <> CONNECTION_ID() ORDER BY t.trx_started LIMIT 1")
	if err != nil || c == nil { // the query needs the right PROCESS, and LOCK TABLES needs no transaction
		return "An administrator finds it with SHOW PROCESSLIST, or in information_schema.innodb_trx"
	}
	return fmt.Sprintf("The oldest transaction belongs to connection %s of %s from %s", c[0].String, c[1].String, c[2].String)
}

// ReportWaitsTo sends the messages about waits for locks to w. Without this call, the text goes to the log.
// No other goroutine may use the database during the call.
func (s *Schema) ReportWaitsTo(w io.Writer) { s.waits = w }

func (s *Schema) reportWait(text string) {
	if s.waits != nil {
		fmt.Fprintln(s.waits, text)
		return
	}
	s.config.Log.Warn("a change of the database's schema is delayed", "reason", text)
}
