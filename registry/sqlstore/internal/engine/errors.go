package engine

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// errorClass tells the caller how to handle an error.
type errorClass int

const (
	otherError   errorClass = iota
	retryable               // the database has rolled back the transaction; it can be repeated
	duplicateKey            // a row with this unique key exists
	invalidValue            // the column can't store the value
	unavailable             // the database does not answer or can't work
	diskFull                // the database can't write, but reads still work
	readOnly                // the server refuses writes, as a former primary does
)

// IsRetryable reports whether a statement has failed because of another transaction.
func (p *Pool) IsRetryable(err error) bool { return p.Dialect.classifyError(err) == retryable }

// IsDuplicateKey reports whether a statement has failed because a row with its unique key exists.
func (p *Pool) IsDuplicateKey(err error) bool { return p.Dialect.classifyError(err) == duplicateKey }

// IsDiskFull reports whether a statement has failed because the disk of the database is full.
func (p *Pool) IsDiskFull(err error) bool { return p.Dialect.classifyError(err) == diskFull }

// Wrap adds an image.Kind to a driver error. It does not change errors that already have one.
func (p *Pool) Wrap(ctx context.Context, op string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*image.Error](err); ok {
		return err
	}
	if cause := ctx.Err(); cause != nil {
		return image.Wrap(image.Unavailable, fmt.Errorf("sqlstore: %s: %w", op, cause), "The image registry did not answer in time.")
	}
	class := p.Dialect.classifyError(err)
	if class == unavailable && p.LacksQuorum() && !errors.Is(err, ErrNoQuorum) { // the monitor may have closed the connection
		err = fmt.Errorf("%w: %w", ErrNoQuorum, err)
	}
	err = fmt.Errorf("sqlstore: %s: %w", op, nameQuorum(err))
	if class == unavailable || class == readOnly {
		p.closeIdle()
	}
	switch class {
	case retryable, unavailable:
		return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: err}, "The image registry is not available.")
	case readOnly:
		return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: err, ReadOnly: true},
			"The image registry is not available for changes, because its database server is read-only.")
	case diskFull:
		p.foundFull.Store(new(time.Now()))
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

// IgnoreNoRows returns no error for a missing row.
func (p *Pool) IgnoreNoRows(ctx context.Context, op string, err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	return p.Wrap(ctx, op, err)
}

// closeIdle closes unused connections. Behind a proxy, new ones may reach a server that still works.
func (p *Pool) closeIdle() {
	if p.monitor == nil { // SQLite has no server
		return
	}
	p.monitor.failed.Store(true)
	//mutate:delete TestOutageClosesIdleConnections
	p.DB.SetMaxIdleConns(0)
	p.DB.SetMaxIdleConns(p.config.MaxOpenConns)
}
