// Package leases decides which node runs a periodic service, and refuses the writes of a node that has lost its lease.
package leases

import (
	"context"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// maxServiceError is the length of the column error.
const maxServiceError = 1000

// Leases implements registry.ServiceLeases.
type Leases struct {
	pool    *engine.Pool
	dialect engine.Dialect // of pool
	write   Write
}

// Write runs a transaction.
type Write func(ctx context.Context, op string, fn func(*engine.Tx) error) error

// New returns the leases in a database. Their changes use write.
func New(pool *engine.Pool, write Write) *Leases {
	return &Leases{pool: pool, dialect: pool.Dialect, write: write}
}

// Check returns registry.ErrLeaseLost if there is a newer lease than that of the context. It changes the row,
// because Galera detects only conflicts between writes.
func Check(w *engine.Tx) error {
	l, ok := registry.ServiceLeaseOf(w.Ctx)
	if !ok {
		return nil
	}
	n := w.Exec("UPDATE glimpse_services SET used = used + 1 WHERE name = ? AND fence = ?", l.Service, l.Fence)
	//mutate:replace registry/sqlstore.TestConformance/sqlite/services n == 0 => n < 0
	if w.Err() == nil && n == 0 {
		return engine.CallbackError{Err: registry.ErrLeaseLost}
	}
	return w.Err()
}

// ClaimService returns a lease if the service is due.
func (db *Leases) ClaimService(ctx context.Context, name, node string, hold time.Duration, now bool) (l registry.ServiceLease, ok bool, err error) {
	// All nodes try this often. Most attempts come too early, and only read.
	s, err := db.ServiceState(ctx, name)
	if err != nil || s.Paused || s.Running || !now && time.Until(s.NextRun) > 0 {
		return l, false, err
	}
	due := " AND due <= " + db.dialect.CurrentTime()
	if now {
		due = ""
	}
	err = db.write(ctx, "claim service", func(w *engine.Tx) error {
		w.Exec(db.dialect.InsertIgnore()+" glimpse_services (name) VALUES (?)", name)
		ok = w.Exec("UPDATE glimpse_services SET fence = fence + 1, node = ?, lease_until = "+db.dialect.CurrentTime()+" + ?"+
			" WHERE name = ? AND paused = 0 AND lease_until <= "+db.dialect.CurrentTime()+due, node, hold.Microseconds(), name) > 0
		l = registry.ServiceLease{Service: name, Fence: w.Value("SELECT fence FROM glimpse_services WHERE name = ?", name).Int()}
		return nil
	})
	return l, ok && err == nil, err
}

// RenewService extends the lease.
func (db *Leases) RenewService(
	ctx context.Context, l registry.ServiceLease, hold time.Duration,
) (held bool, err error) {
	err = db.write(ctx, "renew service", func(w *engine.Tx) error {
		held = w.Exec("UPDATE glimpse_services SET lease_until = "+db.dialect.CurrentTime()+" + ?"+
			" WHERE name = ? AND fence = ? AND paused = 0", hold.Microseconds(), l.Service, l.Fence) > 0
		return nil
	})
	return held && err == nil, err
}

// FinishService ends the lease and stores the result.
func (db *Leases) FinishService(ctx context.Context, l registry.ServiceLease, r registry.ServiceResult, wait time.Duration) error {
	now := db.dialect.CurrentTime()
	return db.write(ctx, "finish service", func(w *engine.Tx) error {
		w.Exec("UPDATE glimpse_services SET lease_until = 0, ended = "+now+", due = "+now+" + ?, took = ?,"+
			" seen = ?, done = ?, kept = ?, error = ? WHERE name = ? AND fence = ?",
			wait.Microseconds(), r.Took.Microseconds(), r.Report.Seen, r.Report.Done, r.Report.Kept,
			storableText(r.Error, maxServiceError), l.Service, l.Fence)
		return nil
	})
}

// PauseService pauses or resumes the service on all nodes.
func (db *Leases) PauseService(ctx context.Context, name string, paused bool) error {
	return db.write(ctx, "pause service", func(w *engine.Tx) error {
		w.Exec(db.dialect.InsertIgnore()+" glimpse_services (name) VALUES (?)", name)
		w.Exec("UPDATE glimpse_services SET paused = ? WHERE name = ?", paused, name)
		return nil
	})
}

// ServiceState returns the state of the service.
func (db *Leases) ServiceState(ctx context.Context, name string) (s registry.ServiceState, err error) {
	defer db.pool.Observe("service state")()
	now := db.dialect.CurrentTime()
	c, err := engine.QueryRow(ctx, db.pool, "SELECT node, paused, lease_until > "+now+", due - "+now+", ended, "+now+" - ended, took, seen, done, kept, error FROM glimpse_services WHERE name = ?", name)
	if err != nil || c == nil {
		return s, db.pool.Wrap(ctx, "service state", err)
	}
	micros := func(i int) time.Duration { return time.Duration(c[i].Int()) * time.Microsecond }
	s = registry.ServiceState{
		Node: c[0].String, Paused: c[1].Bool(), Running: c[2].Bool(), NextRun: time.Now().Add(micros(3)),
		Took: micros(6), Report: registry.Report{Seen: int(c[7].Int()), Done: int(c[8].Int()), Kept: int(c[9].Int())}, Error: c[10].String,
	}
	if c[4].Int() > 0 {
		s.LastRun = time.Now().Add(-micros(5))
	}
	return s, nil
}

// storableText replaces the characters that the tables can't store, and cuts the text at the given number of characters.
func storableText(s string, most int) string {
	r := []rune(strings.ToValidUTF8(s, "?"))
	r = r[:min(len(r), most)]
	for i, c := range r {
		if c == 0 || c > 0xFFFF {
			r[i] = '?'
		}
	}
	return string(r)
}
