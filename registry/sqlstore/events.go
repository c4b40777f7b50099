package sqlstore

import (
	"context"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/engine"
)

// noEvents is used if the configuration has no targets.
type noEvents struct{}

func (noEvents) ImageChanged(*image.Image, image.Image) []registry.Event         { return nil }
func (noEvents) UploadBegun(image.Image, string) []registry.Event                { return nil }
func (noEvents) TaskChanged(registry.Task, registry.TaskStatus) []registry.Event { return nil }
func (noEvents) NamespaceChanged(_, _ *metadef.Namespace) []registry.Event       { return nil }
func (noEvents) MemberChanged(string, image.Member) []registry.Event             { return nil }

// eventBatch is the number of events in a statement. Few have 10 KiB, but some 1 MiB, and MariaDB accepts 16 MiB.
const eventBatch = 10

// addEvents stores the events of a change.
func (w *writer) addEvents(events []registry.Event) {
	row := "(" + engine.Placeholders(7) + ")"
	for _, target := range w.db.config.EventTargets {
		for batch := range slices.Chunk(events, eventBatch) {
			var args []any
			for _, e := range batch {
				args = append(args, target, e.ID, e.Type, e.Priority, e.Subject, e.Time.UnixMicro(), e.Payload)
			}
			w.Exec("INSERT INTO glimpse_events (target, event_id, event_type, priority, subject, occurred, payload) VALUES "+row+strings.Repeat(", "+row, len(batch)-1), args...)
		}
	}
}

// AddEvents adds events to the queues of all targets.
func (db *Events) AddEvents(ctx context.Context, events []registry.Event) error {
	return db.write(ctx, "add events", func(w *writer) error {
		w.addEvents(events)
		return nil
	})
}

// ClaimTarget makes a node the only one that delivers to the target.
func (db *Events) ClaimTarget(ctx context.Context, target, node string, hold time.Duration) (ok bool, err error) {
	isTaken := "EXISTS (SELECT 1 FROM glimpse_event_target WHERE target = ? AND node <> ? AND claimed_until >= " + db.dialect.CurrentTime() + ")"
	if taken, err := db.pool.IsTrue(ctx, "claim event target", isTaken, target, node); taken || err != nil {
		return false, err
	}
	err = db.write(ctx, "claim event target", func(w *writer) error {
		w.Exec(db.dialect.InsertIgnore()+" glimpse_event_target (target, node, claimed_until) VALUES (?, '', 0)", target)
		ok = w.Exec("UPDATE glimpse_event_target SET node = ?, claimed_until = "+db.dialect.CurrentTime()+" + ? WHERE target = ?"+
			" AND (node = ? OR claimed_until < "+db.dialect.CurrentTime()+")", node, hold.Microseconds(), target, node) > 0
		return nil
	})
	return ok && err == nil, err
}

// NextEvents returns the oldest events for the target.
func (db *Events) NextEvents(
	ctx context.Context, target string, n, maxBytes int, except ...string,
) (all []registry.Event, err error) {
	defer db.pool.Observe("next events")()
	size := 0
	query := "SELECT id, event_id, event_type, priority, subject, occurred, payload FROM glimpse_events WHERE target = ?"
	args := engine.AppendStrings([]any{target}, except)
	if len(except) > 0 {
		query += " AND subject NOT IN (?" + strings.Repeat(", ?", len(except)-1) + ")"
	}
	for c, err := range engine.ReadRows(ctx, db.pool, query+" ORDER BY id LIMIT ?", append(args, n)...) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "next events", err)
		}
		all = append(all, registry.Event{
			Row: c[0].Int(), ID: c[1].String, Type: c[2].String, Priority: c[3].String, Subject: c[4].String, Time: time.UnixMicro(c[5].Int()).UTC(), Payload: []byte(c[6].String),
		})
		if size += len(c[6].String); size >= maxBytes {
			break
		}
	}
	return all, nil
}

// RemoveEvents removes delivered events.
func (db *Events) RemoveEvents(ctx context.Context, target string, events []registry.Event) error {
	if len(events) == 0 {
		return nil
	}
	args := []any{target}
	for _, e := range events {
		args = append(args, e.Row)
	}
	_, err := db.runStatement(ctx, "remove events", "DELETE FROM glimpse_events WHERE target = ? AND id IN (?"+strings.Repeat(", ?", len(events)-1)+")", args...)
	return err
}

// TrimEvents drops the oldest events if the queue is too long.
func (db *Events) TrimEvents(ctx context.Context, target string, most int64) (queued, dropped int64, err error) {
	defer db.pool.Observe("trim events")()
	if err := db.pool.QueryRowContext(ctx, "SELECT COUNT(*) FROM glimpse_events WHERE target = ?", target).Scan(&queued); err != nil || queued <= most {
		return queued, 0, db.pool.Wrap(ctx, "trim events", err)
	}
	err = db.write(ctx, "trim events", func(w *writer) error {
		last := w.Value("SELECT id FROM glimpse_events WHERE target = ? ORDER BY id LIMIT 1 OFFSET ?", target, queued-most-1).Int() // 0: others have removed them
		dropped = w.Exec("DELETE FROM glimpse_events WHERE target = ? AND id <= ?", target, last)
		return nil
	})
	return queued - dropped, dropped, err
}
