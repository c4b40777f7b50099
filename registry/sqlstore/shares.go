package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// maxShareWait is longer than the wait of a transaction for its locks.
const maxShareWait = 45 * time.Second

// newShares keeps the transactions for one locked image from taking all connections of the pool.
func newShares(connections int) *pause.Slots {
	return pause.NewSlots(math.MaxInt, max(1, connections/4))
}

// waitForShare waits without a connection.
func (db *core) waitForShare(ctx context.Context, imageID string) error {
	defer meter.Begin(ctx, meter.Database).End()
	ctx, cancel := context.WithTimeout(ctx, maxShareWait)
	defer cancel()
	if db.shares.Wait(ctx, imageID, 0) {
		return nil
	}
	outage := &registry.DatabaseOutage{Err: fmt.Errorf("sqlstore: wait for a share of the pool: %w", ctx.Err())}
	return image.Wrap(image.Unavailable, outage, "The image registry did not answer in time.")
}

// takeShare comes before the lock of an image. If the image has used its share, the transaction ends, and DB.write
// repeats the transaction later. Only the first image counts, so no transaction holds a slot and waits for another.
func (w *writer) takeShare(id string) {
	if w.share == nil || *w.share != "" || id == "" || w.Err() != nil || !w.db.pool.HasServer() {
		return
	}
	if *w.share = w.db.dialect.NormalizeID(id); !w.db.shares.Take(*w.share) {
		w.Fail(engine.CallbackError{Err: errNeedsShare})
	}
}

// errNeedsShare never leaves DB.write.
var errNeedsShare = errors.New("the transaction must wait for others with the same image")
