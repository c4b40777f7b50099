package engine

import (
	"context"
	"database/sql"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// readOnlySettled is the time without a refused write after which the log reports the end. Behind a load balancer, some
// connections may reach the former primary while others reach the new one.
const readOnlySettled = 5 * time.Second

// writeWatch knows whether the server has refused the latest write because it is read-only. The variable read_only alone does
// not say that: some users may write anyway, and a single database can be read-only too.
type writeWatch struct {
	log *slog.Logger

	variable atomic.Bool // read_only is on
	tried    atomic.Bool // confirm has written since variable and refuses began to disagree

	mu      sync.Mutex
	refuses bool
	since   time.Time // of the last change of refuses
	refused time.Time // of the last refusal; zero after the log has reported the end
}

func (w *writeWatch) noteRefused(cause error) {
	w.mu.Lock()
	begins := w.refused.IsZero()
	if w.refused = time.Now(); !w.refuses {
		w.refuses, w.since = true, w.refused
	}
	w.mu.Unlock()
	if begins {
		w.log.Warn("the database server is read-only: requests that change something get 503 until it accepts writes again", "error", cause)
	}
}

func (w *writeWatch) noteAccepted() {
	w.mu.Lock()
	if w.refuses {
		w.refuses, w.since = false, time.Now()
	}
	ends := !w.refused.IsZero() && time.Since(w.refused) > readOnlySettled
	if ends {
		w.refused = time.Time{}
	}
	w.mu.Unlock()
	if ends {
		w.log.Info("the database server accepts writes again")
	}
}

func (w *writeWatch) state() (refuses bool, since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refuses, w.since
}

// readVariable takes the value of read_only from the answer to a probe.
func (w *writeWatch) readVariable(row *sql.Row) error {
	var value string
	err := row.Scan(&value)
	if isOn := value != "0" && value != "OFF"; err == nil && w.variable.Swap(isOn) != isOn {
		w.tried.Store(false)
	}
	return err
}

// confirm tries one write that matches no row if the variable contradicts the latest write. An idle node writes too rarely to
// notice a change otherwise.
func (w *writeWatch) confirm(ctx context.Context, pool *sql.DB) {
	refuses, _ := w.state()
	if disagree := refuses != w.variable.Load(); w.tried.Swap(disagree) || !disagree {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a dump may have locked the table
	defer cancel()
	_, err := pool.ExecContext(ctx, "UPDATE images SET id = id WHERE 1 = 0") // the session notes a refusal
	if err == nil {
		w.noteAccepted()
	}
	w.tried.Store(ctx.Err() == nil)
}
