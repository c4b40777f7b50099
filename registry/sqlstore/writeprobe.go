package sqlstore

import (
	"context"

	"glimpse/registry/sqlstore/internal/engine"
)

// ProbeWrite commits a change that leaves no row behind. A server whose binary log has no space holds this commit like
// all others. ProbeWrite does nothing with SQLite, which reports a full disk as an error.
func (db *Nodes) ProbeWrite(ctx context.Context, node string) error {
	if !db.pool.HasServer() {
		return nil
	}
	name := "write_probe:" + node
	return db.pool.Write(ctx, "probe write", func(w *engine.Tx) error {
		w.Exec("INSERT INTO glimpse_setting (name, value) VALUES (?, '')", name)
		w.Exec("DELETE FROM glimpse_setting WHERE name = ?", name)
		return nil
	})
}
