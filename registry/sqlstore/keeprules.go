package sqlstore

import (
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

var _ registry.Keeping = (*Keeping)(nil)

// RuleRecords returns the rules of all nodes.
func (db *Keeping) RuleRecords(ctx context.Context) ([]registry.RuleRecord, error) {
	defer db.pool.Observe("rule records")()
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.RuleRecord, error) {
		age := time.Duration(c[4].Int()) * time.Microsecond
		return registry.RuleRecord{Store: c[0].String, Node: c[1].String, NodeZone: c[2].String, Rules: c[3].String, Age: age}, nil
	}, "SELECT store, node, zone, rules, "+db.dialect.CurrentTime()+" - recorded FROM glimpse_keep_rules ORDER BY store, node")
	return all, db.pool.Wrap(ctx, "rule records", err)
}

// RecordRules removes and writes records. The rules are bytes, because a condition may have characters that utf8mb3 lacks.
func (db *Keeping) RecordRules(ctx context.Context, own, outdated []registry.RuleRecord) error {
	return db.write(ctx, "record rules", func(w *writer) error {
		for _, r := range slices.Concat(outdated, own) {
			//mutate:replace TestRulesReplaceOnlyTheirOwnRecords AND node = ? => AND ? <> ''
			w.Exec("DELETE FROM glimpse_keep_rules WHERE store = ? AND node = ?", r.Store, r.Node)
		}
		for _, r := range own {
			w.Exec("INSERT INTO glimpse_keep_rules (store, node, zone, rules, recorded) VALUES (?, ?, ?, ?, "+db.dialect.CurrentTime()+")",
				r.Store, r.Node, r.NodeZone, []byte(r.Rules))
		}
		return nil
	})
}

// ChangesFromNow returns the time of the database and the id of the newest location.
func (db *Keeping) ChangesFromNow(ctx context.Context) (c registry.ImageChanges, err error) {
	defer db.pool.Observe("changed images")()
	var now int64
	query := "SELECT " + db.dialect.CurrentTime() + ", COALESCE((SELECT MAX(id) FROM image_locations), 0)"
	err = db.pool.QueryRowContext(ctx, query).Scan(&now, &c.AfterLocation)
	c.Since = time.UnixMicro(now).UTC()
	return c, db.pool.Wrap(ctx, "changed images", err)
}

// ForEachChangedImage finds the changes through indexes that Glance has, so it reads no row of an unchanged image.
func (db *Keeping) ForEachChangedImage(ctx context.Context, c registry.ImageChanges, fn func(image.Image) error) error {
	if c.Since.IsZero() {
		return db.images.ForEachImage(ctx, fn)
	}
	const query = "SELECT id FROM images WHERE updated_at >= ? UNION ALL SELECT image_id FROM image_locations WHERE id > ?"
	ids, err := engine.QueryStrings(ctx, db.pool, query, db.dialect.FormatTime(c.Since.Truncate(time.Second)), c.AfterLocation)
	if err != nil {
		return db.pool.Wrap(ctx, "changed images", err)
	}
	slices.Sort(ids)
	for ids = slices.Compact(ids); len(ids) > 0; {
		n := min(len(ids), walkPage.Limit)
		page, err := db.loadListed(ctx, ids[:n], walkPage)
		if err != nil {
			return db.pool.Wrap(ctx, "changed images", err)
		}
		for _, m := range page {
			//mutate:false TestEachChangedImageIsVisitedOnce
			if m.DeletedAt != nil {
				continue
			}
			if err := fn(m); err != nil {
				return err
			}
		}
		//mutate:false TestEachChangedImageIsVisitedOnce
		if walkPage.IsFull(page) { // some ids may be left
			n = len(page)
		}
		ids = ids[n:]
	}
	return nil
}

// KeepState returns the text of SaveKeepState.
func (db *Keeping) KeepState(ctx context.Context) (text string, err error) {
	defer db.pool.Observe("keep state")()
	err = db.pool.QueryRowContext(ctx, "SELECT state FROM glimpse_keep_state WHERE id = 1").Scan(&text)
	return text, db.pool.IgnoreNoRows(ctx, "keep state", err)
}

// SaveKeepState stores the progress of the search for missing copies.
func (db *Keeping) SaveKeepState(ctx context.Context, text string) error {
	_, err := db.runStatement(ctx, "save keep state",
		"INSERT INTO glimpse_keep_state (id, state) VALUES (1, ?)"+db.dialect.OnDuplicateKey("id", "state = ?"), text, text)
	return err
}

// maxBooking limits the end of a schedule, which a step of the database's clock could move far into the future.
const maxBooking = 10 * time.Minute

// BookTransfer extends the schedule of a site.
func (db *Keeping) BookTransfer(ctx context.Context, site string, length, burst time.Duration) (wait time.Duration, err error) {
	now := db.dialect.CurrentTime()
	err = db.write(ctx, "book transfer", func(w *writer) error {
		// The change locks the row, also on Galera.
		w.Exec("INSERT INTO glimpse_keep_rates (site, booked_until) VALUES (?, 0)"+
			db.dialect.OnDuplicateKey("site", "booked_until = glimpse_keep_rates.booked_until + 1"), site)
		c := w.Row("SELECT booked_until, "+now+" FROM glimpse_keep_rates WHERE site = ?", site)
		if c == nil {
			return w.Err()
		}
		//mutate:replace TestEachSiteHasALimitedSchedule maxBooking.Microseconds() => time.Hour.Microseconds()
		backlog := min(max(c[0].Int()-c[1].Int(), -burst.Microseconds()), maxBooking.Microseconds())
		wait = time.Duration(backlog)*time.Microsecond + length
		w.Exec("UPDATE glimpse_keep_rates SET booked_until = ? WHERE site = ?", c[1].Int()+wait.Microseconds(), site)
		return nil
	})
	return max(wait, 0), err
}
