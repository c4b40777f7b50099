package sqlstore

import (
	"context"
	"errors"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// Each transaction of a call inserts the call's row. The primary key then decides between a late run, a repetition and the
// caller's cancellation, also across the servers of a cluster.

var errCallTaken = errors.New("the call has run already, or its caller has cancelled it")

// takeCall returns an error if the transaction belongs to a call that another run has taken.
func (w *writer) takeCall() error {
	c, _ := registry.CallOf(w.Ctx)
	if c.ID == "" {
		return nil
	}
	isFirst := w.Exec(w.db.dialect.InsertIgnore()+" glimpse_calls (id, run, disposal, began) VALUES (?, ?, 0, "+w.db.dialect.CurrentTime()+")", c.ID, c.Run) > 0
	//mutate:false registry/delegate.TestCallWritesOnce
	if !isFirst && w.Value("SELECT run FROM glimpse_calls WHERE id = ?", c.ID).String != c.Run {
		return engine.CallbackError{Err: errCallTaken}
	}
	return w.Err()
}

// CancelCall takes the call for a run that writes nothing.
func (db *Uploads) CancelCall(ctx context.Context, id string) (bool, error) {
	err := db.write(registry.WithCall(ctx, registry.Call{ID: id, Run: "cancelled"}), "cancel call", func(*writer) error { return nil })
	if errors.Is(err, errCallTaken) {
		return false, nil
	}
	return err == nil, err
}

// BegunUpload finds the upload by its token, which follows from the id of the call.
func (db *Uploads) BegunUpload(ctx context.Context, id, imageID string) (registry.Upload, error) {
	up, _, err := db.LoadUpload(ctx, newUploadToken(id, imageID, registry.UploadRequestOf(ctx)))
	return up, err
}

// recordDisposal lets the caller read a permission from the database, so that it deletes nothing on the word of another node.
func (w *writer) recordDisposal(may registry.Disposal) {
	if c, ok := registry.CallOf(w.Ctx); ok {
		w.Exec("UPDATE glimpse_calls SET disposal = ? WHERE id = ?", int(may), c.ID)
	}
}

// PermittedDisposal returns the permission that a call has recorded.
func (db *Uploads) PermittedDisposal(ctx context.Context, id string) (may registry.Disposal, err error) {
	defer db.pool.Observe("permitted disposal")()
	err = db.pool.QueryRowContext(ctx, "SELECT disposal FROM glimpse_calls WHERE id = ?", id).Scan(&may)
	return may, db.pool.IgnoreNoRows(ctx, "permitted disposal", err)
}

// purgeCalls removes the calls that no stalled node is expected to run any more.
func (db *Purger) purgeCalls(ctx context.Context) (purged int, err error) {
	for after := ""; ; {
		//mutate:replace registry/delegate.TestCallWritesOnce nameRest.Microseconds() => -nameRest.Microseconds()
		ids, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM glimpse_calls WHERE id > ? AND began < "+db.dialect.CurrentTime()+" - ? ORDER BY id LIMIT ?", after, nameRest.Microseconds(), purgeBatch)
		if err != nil || len(ids) == 0 {
			return purged, err
		}
		n, err := db.runStatement(ctx, "purge leftovers", "DELETE FROM glimpse_calls WHERE id"+engine.InList(ids), engine.AppendStrings(nil, ids)...)
		if purged += n; err != nil {
			return purged, err
		}
		after = ids[len(ids)-1]
	}
}
