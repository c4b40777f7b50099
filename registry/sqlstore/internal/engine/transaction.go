package engine

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"time"

	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"github.com/cenkalti/backoff/v5"
)

// Limits for repeating a transaction that the database has rolled back.
const (
	maxTries     = 30
	maxRetryTime = 15 * time.Second
)

// Write calls fn in a READ COMMITTED transaction, and repeats it if the database rolls it back because of another one. A
// COMMIT with an unknown outcome is Unavailable, and not repeated.
func (p *Pool) Write(ctx context.Context, op string, fn func(w *Tx) error) error {
	defer p.Observe(op)()
	defer meter.Begin(ctx, meter.Database).End()
	wait := backoff.NewExponentialBackOff()
	wait.InitialInterval, wait.MaxInterval = 5*time.Millisecond, 500*time.Millisecond
	start := time.Now()
	defer p.waitForTurn(ctx)()
	for try := 1; ; try++ {
		err := p.tryWrite(ctx, fn)
		var own CallbackError
		switch {
		case err == nil:
			return nil
		case errors.As(err, &own):
			return own.Err
		case p.Dialect.classifyError(err) != retryable, try == maxTries, time.Since(start) > maxRetryTime:
			return p.Wrap(ctx, op, err)
		}
		if pause.For(ctx, wait.NextBackOff()) != nil {
			return p.Wrap(ctx, op, ctx.Err())
		}
	}
}

// waitForTurn puts this process's writers to SQLite in order. SQLite's own lock has no queue: a writer that waits only
// tries again after a pause, so busy writers could starve it. After maxRetryTime, the caller continues without a turn.
func (p *Pool) waitForTurn(ctx context.Context) (end func()) {
	if !p.HasServer() {
		select {
		case p.turn <- struct{}{}:
			return func() { <-p.turn }
		case <-time.After(maxRetryTime):
		case <-ctx.Done():
		}
	}
	return func() {}
}

func (p *Pool) tryWrite(ctx context.Context, fn func(w *Tx) error) error {
	w, err := p.BeginWrite(ctx, p.DB)
	if err != nil {
		return err
	}
	err = fn(w)
	if err = cmp.Or(w.err, err); err != nil {
		_ = w.Rollback()
		return err
	}
	return w.Commit()
}

// BeginWrite begins a write transaction on one of conns. The caller must end the transaction, and nothing repeats it.
func (p *Pool) BeginWrite(ctx context.Context, conns *sql.DB) (*Tx, error) {
	tx, err := conns.BeginTx(ctx, p.Dialect.txOptions())
	if err != nil {
		return nil, err
	}
	return p.NewTx(ctx, tx), nil
}

// NewTx returns the Tx for a transaction that has begun.
func (p *Pool) NewTx(ctx context.Context, tx *sql.Tx) *Tx { return &Tx{Tx: tx, Ctx: ctx, pool: p} }

// RunReadTransaction calls fn in a transaction in which all reads see the same moment.
func (p *Pool) RunReadTransaction(ctx context.Context, op string, fn func(tx *sql.Tx) error) error {
	defer p.Observe(op)()
	tx, err := p.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	if err != nil {
		return p.Wrap(ctx, op, err)
	}
	err = fn(tx)
	_ = tx.Rollback() // it has written nothing
	return p.Wrap(ctx, op, err)
}

// Tx writes in a transaction. After an error of the database, also in ReadRows, it rolls back, so that later statements have
// no effect. The transaction then returns this error instead of the result of its function. So code must check for errors only
// before it passes a result on.
type Tx struct {
	*sql.Tx
	Ctx  context.Context
	Time time.Time // of the rows that the transaction changes; zero: the next TimeText reads the clock

	pool       *Pool
	err        error
	hasWritten bool
}

// Err returns the error that has ended the transaction, or nil.
func (w *Tx) Err() error { return w.err }

// HasWritten reports whether the transaction has executed more than queries.
func (w *Tx) HasWritten() bool { return w.hasWritten }

// Fail ends the transaction with an error. It does nothing if err is nil.
func (w *Tx) Fail(err error) {
	if err != nil && w.err == nil {
		w.err = err
		_ = w.Rollback()
	}
}

// Exec executes a statement and returns the number of matched rows.
func (w *Tx) Exec(query string, args ...any) int64 {
	n, err := w.tryExec(query, args...)
	w.Fail(err)
	return n
}

// ExecContext notes that the transaction writes.
func (w *Tx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	w.hasWritten = true
	return w.Tx.ExecContext(ctx, query, args...)
}

func (w *Tx) tryExec(query string, args ...any) (int64, error) {
	res, err := w.ExecContext(w.Ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return res.RowsAffected()
}

// ExecUnique is Exec for new names. If a row has the same one, the transaction ends with Conflict and this message.
func (w *Tx) ExecUnique(taken, query string, args ...any) int64 {
	n, err := w.tryExec(query, args...)
	if err != nil && w.pool.Dialect.classifyError(err) == duplicateKey {
		err = image.Wrap(image.Conflict, err, taken)
	}
	w.Fail(err)
	return n
}

// Row returns the first row of a query, or nil.
func (w *Tx) Row(query string, args ...any) []Cell {
	c, _ := QueryRow(w.Ctx, w, query, args...) // an error has ended the transaction
	return c
}

// Value returns the first column of the first row, or NULL if there is none.
func (w *Tx) Value(query string, args ...any) Cell {
	if c := w.Row(query, args...); c != nil {
		return c[0]
	}
	return Cell{}
}

// TimeText returns the time for changed rows. The first call must come after the lock, so that later changes have later times.
func (w *Tx) TimeText() string {
	if w.Time.IsZero() {
		w.Time = CurrentSecond()
	}
	return w.pool.Dialect.FormatTime(w.Time)
}

// Now returns the time of the database; see Pool.Now.
func (w *Tx) Now() time.Time {
	now, err := w.pool.Now(w.Ctx, w)
	w.Fail(err)
	return now
}

// CallbackError marks an error of the caller's function, so that the transaction returns it unchanged.
type CallbackError struct{ Err error }

func (e CallbackError) Error() string { return e.Err.Error() }
