package sqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v5"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

// Limits for repeating a transaction that the database has rolled back.
const (
	maxTries     = 30
	maxRetryTime = 15 * time.Second
)

// write calls fn in a READ COMMITTED transaction, and repeats it if the database rolls it back because of another one. A
// COMMIT with an unknown outcome is Unavailable, and not repeated.
func (db *DB) write(ctx context.Context, op string, fn func(w *writer) error) error {
	defer db.observe(op)()
	wait := backoff.NewExponentialBackOff()
	wait.InitialInterval, wait.MaxInterval = 5*time.Millisecond, 500*time.Millisecond
	start := time.Now()
	for try := 1; ; try++ {
		err := db.tryWrite(ctx, fn)
		var own callbackError
		switch {
		case err == nil:
			return nil
		case errors.As(err, &own):
			return own.error
		case db.dialect.classifyError(err) != retryable, try == maxTries, time.Since(start) > maxRetryTime:
			return db.wrap(ctx, op, err)
		}
		if pause.For(ctx, wait.NextBackOff()) != nil {
			return db.wrap(ctx, op, ctx.Err())
		}
	}
}

func (db *DB) tryWrite(ctx context.Context, fn func(w *writer) error) error {
	tx, err := db.pool.BeginTx(ctx, db.dialect.txOptions())
	if err != nil {
		return err
	}
	w := &writer{Tx: tx, db: db, ctx: ctx}
	if err = w.checkServiceLease(); err == nil {
		err = fn(w)
	}
	if err == nil {
		w.publishLocks()
	}
	if err = cmp.Or(w.err, err); err != nil {
		_ = tx.Rollback()
		return err
	}
	return tx.Commit()
}

// runReadTransaction calls fn in a transaction in which all reads see the same moment.
func (db *DB) runReadTransaction(ctx context.Context, op string, fn func(tx *sql.Tx) error) error {
	defer db.observe(op)()
	tx, err := db.pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true})
	if err != nil {
		return db.wrap(ctx, op, err)
	}
	err = fn(tx)
	_ = tx.Rollback() // it has written nothing
	return db.wrap(ctx, op, err)
}

// runStatement executes a single statement in a transaction, and returns the number of matched rows.
func (db *DB) runStatement(ctx context.Context, op, query string, args ...any) (n int, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		n = int(w.exec(query, args...))
		return nil
	})
	if err != nil {
		return 0, err // n may come from a transaction that was rolled back
	}
	return n, nil
}

// writer writes in a transaction. After an error of the database, also in readRows, it rolls back, so that later statements have
// no effect. The transaction then returns this error instead of the result of its function. So code must check for errors only
// before it passes a result on.
type writer struct {
	*sql.Tx
	db   *DB
	ctx  context.Context
	err  error     // that has ended the transaction
	time time.Time // of the rows that the transaction changes for the last locked image; zero before the first one
	// place is the row that the next new location gets; see findPlace. 0: a new row.
	place int64
	// unpublished lists the locked images with an unchanged version; see publishLocks.
	unpublished []string
	hasWritten  bool
}

// fail ends the transaction with an error. It does nothing if err is nil.
func (w *writer) fail(err error) {
	if err != nil && w.err == nil {
		w.err = err
		_ = w.Rollback()
	}
}

// exec executes a statement and returns the number of matched rows.
func (w *writer) exec(query string, args ...any) int64 {
	n, err := w.tryExec(query, args...)
	w.fail(err)
	return n
}

// ExecContext notes that the transaction writes.
func (w *writer) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	w.hasWritten = true
	return w.Tx.ExecContext(ctx, query, args...)
}

func (w *writer) tryExec(query string, args ...any) (int64, error) {
	res, err := w.ExecContext(w.ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return res.RowsAffected()
}

// execUnique is exec for new names. If a row has the same one, the transaction ends with Conflict and this message.
func (w *writer) execUnique(taken, query string, args ...any) int64 {
	n, err := w.tryExec(query, args...)
	if err != nil && w.db.dialect.classifyError(err) == duplicateKey {
		err = image.Wrap(image.Conflict, err, taken)
	}
	w.fail(err)
	return n
}

// row returns the first row of a query, or nil.
func (w *writer) row(query string, args ...any) []cell {
	c, _ := queryRow(w.ctx, w, query, args...) // an error has ended the transaction
	return c
}

// value returns the first column of the first row, or NULL if there is none.
func (w *writer) value(query string, args ...any) cell {
	if c := w.row(query, args...); c != nil {
		return c[0]
	}
	return cell{}
}

// encrypt returns the text of a URL for the database.
func (w *writer) encrypt(url image.Secret) string {
	text, err := w.db.urlCipher.encrypt(url)
	w.fail(err)
	return text
}

// timeText returns the time for changed rows. The first call must come after the lock, so that later changes have later times.
func (w *writer) timeText() string {
	if w.time.IsZero() {
		w.time = currentSecond()
	}
	return w.db.dialect.formatTime(w.time)
}

// now returns the time of the database; see DB.now.
func (w *writer) now() time.Time {
	now, err := w.db.now(w.ctx, w)
	w.fail(err)
	return now
}

// callbackError marks an error of the caller's function, so that the transaction returns it unchanged.
type callbackError struct{ error }

// wrap adds an image.Kind to a driver error. It does not change errors that already have one.
func (db *DB) wrap(ctx context.Context, op string, err error) error {
	if err == nil {
		return nil
	}
	var ours *image.Error
	if errors.As(err, &ours) {
		return err
	}
	if cause := ctx.Err(); cause != nil {
		return image.Wrap(image.Unavailable, fmt.Errorf("sqlstore: %s: %w", op, cause), "The image registry did not answer in time.")
	}
	class := db.dialect.classifyError(err)
	if class == unavailable && db.LacksQuorum() && !errors.Is(err, errNoQuorum) { // the monitor may have closed the connection
		err = fmt.Errorf("%w: %w", errNoQuorum, err)
	}
	err = fmt.Errorf("sqlstore: %s: %w", op, nameQuorum(err))
	if class == unavailable || class == readOnly {
		db.closeIdle()
	}
	switch class {
	case retryable, unavailable:
		return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: err}, "The image registry is not available.")
	case readOnly:
		return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: err, ReadOnly: true},
			"The image registry is not available for changes, because its database server is read-only.")
	case diskFull:
		db.foundFull.Store(new(time.Now()))
		return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: err}, "The disk of the image registry is full. Ask an administrator to free space.")
	case duplicateKey:
		return image.Wrap(image.Conflict, err, "Another record has this name already.")
	case invalidValue:
		return image.Wrap(image.Invalid, err, "The image registry can't store one of the values.")
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return image.Wrap(image.Unavailable, err, "The image registry did not answer in time.")
	}
	return err
}

// ignoreNoRows returns no error for a missing row.
func (db *DB) ignoreNoRows(ctx context.Context, op string, err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	return db.wrap(ctx, op, err)
}

// closeIdle closes unused connections. Behind a proxy, new ones may reach a server that still works.
func (db *DB) closeIdle() {
	if db.monitor == nil { // SQLite has no server
		return
	}
	db.monitor.failed.Store(true)
	//mutate:delete TestOutageClosesIdleConnections
	db.pool.SetMaxIdleConns(0)
	db.pool.SetMaxIdleConns(db.config.MaxOpenConns)
}

func notFound(id string) error {
	return image.Errorf(image.NotFound, "No image found with ID %s", id)
}
