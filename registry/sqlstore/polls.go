package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// Every node asks for work several times a minute, and nearly always finds none. A transaction costs at least four statements,
// so these questions use a single statement, and begin a transaction only if there is something to change.

// hasDueJob returns the condition that a queue has a due job that meets a further condition.
func (db *core) hasDueJob(queue, and string) string {
	return "EXISTS (SELECT 1 FROM " + queue + " WHERE due <= " + db.dialect.CurrentTime() + and + ")"
}

// HasDueImports reports whether DueCopies or ClaimTask may find work.
func (db *ImportTasks) HasDueImports(ctx context.Context, stores, nodes []string) (bool, error) {
	nodes = slices.Concat([]string{""}, nodes)
	args := engine.AppendStrings([]any{string(registry.CopyRequested), string(registry.CopyByRule)}, slices.Concat(stores, nodes))
	return db.pool.IsTrue(ctx, "due imports", db.hasDueJob(copyJobTable, " AND state IN (?, ?) AND store"+engine.InList(stores))+
		" OR EXISTS (SELECT 1 FROM glimpse_tasks WHERE lease_until <= "+db.dialect.CurrentTime()+" AND node"+engine.InList(nodes)+")", args...)
}
