package sqlstore

import (
	"context"
	"errors"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/leases"
)

// writer is a transaction that can lock images. engine.Tx says how it handles errors.
type writer struct {
	*engine.Tx
	db *core
	// place is the row that the next new location gets; see findPlace. 0: a new row.
	place int64
	// unpublished lists the locked images with an unchanged version; see publishLocks.
	unpublished []string
	// share names the image whose slot the transaction uses; see takeShare. nil: the transaction needs no slot.
	share *string
	// scan is the result of scanFor. nil: a search outside the services reads all locations.
	scan *locationScan
}

// write is engine.Pool.Write for records. Each attempt first checks the lease of a service and its call, and publishes its locks last.
func (db *core) write(ctx context.Context, op string, fn func(w *writer) error) error {
	var share string
	attempt := func(tx *engine.Tx) error {
		w := &writer{Tx: tx, db: db, share: &share}
		if err := leases.Check(tx); err != nil {
			return err
		}
		if err := w.takeCall(); err != nil {
			return err
		}
		if err := fn(w); err != nil {
			return err
		}
		w.publishLocks()
		return nil
	}
	defer func() {
		if share != "" {
			db.shares.Release(share)
		}
	}()
	if err := db.pool.Write(ctx, op, attempt); !errors.Is(err, errNeedsShare) {
		return err
	}
	if err := db.waitForShare(ctx, share); err != nil {
		share = ""
		return err
	}
	return db.pool.Write(ctx, op, attempt)
}

// writeTx is write for the packages below internal.
func (db *core) writeTx(ctx context.Context, op string, fn func(*engine.Tx) error) error {
	return db.write(ctx, op, func(w *writer) error { return fn(w.Tx) })
}

// runStatement executes a single statement in a transaction, and returns the number of matched rows.
func (db *core) runStatement(ctx context.Context, op, query string, args ...any) (n int, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		n = int(w.Exec(query, args...))
		return nil
	})
	if err != nil {
		return 0, err // n may come from a transaction that was rolled back
	}
	return n, nil
}

// encrypt returns the text of a URL for the database.
func (w *writer) encrypt(url secret.Text) string {
	text, err := w.db.urlCipher.Encrypt(url)
	w.Fail(err)
	return text
}

func notFound(id string) error {
	return image.Errorf(image.NotFound, "No image found with ID %s", id)
}
