package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

const (
	// scheduleBatch is the number of locations that one transaction looks at.
	scheduleBatch = 20_000
	// recentLocation is the age below which a location counts as audited.
	recentLocation = 24 * time.Hour
	// fullSchedulePause is the time between two searches in all locations.
	fullSchedulePause = 24 * time.Hour
	// unseenLocations are read again before the newest scheduled one: their transactions may have been running.
	unseenLocations = 1000
	// settledLocation is the age of a location at which all transactions with lower ids have ended.
	settledLocation = 5 * time.Minute
)

// ScheduleAudits usually reads only the newest locations, because their ids count up, and only one if none is new. Once a
// day it reads all: an administrator may have restored a deleted image.
func (db *Audits) ScheduleAudits(ctx context.Context, period time.Duration) error {
	newest, err := engine.QueryRow(ctx, db.pool, "SELECT id, created_at < ? FROM image_locations ORDER BY id DESC LIMIT 1",
		db.dialect.FormatTime(time.Now().Add(-settledLocation)))
	if err != nil || newest == nil {
		return db.pool.Wrap(ctx, "schedule audits", err)
	}
	from, settled := int64(0), newest[1].Bool()
	full := time.Now().Unix() >= db.nextFullSchedule.Load()
	if !full && settled && newest[0].Int() == db.scheduledLocation.Load() {
		return nil
	}
	if !full {
		if err := db.pool.QueryRowContext(ctx, "SELECT COALESCE(MAX(location_id), 0) FROM glimpse_location_audits").Scan(&from); err != nil {
			return db.pool.Wrap(ctx, "schedule audits", err)
		}
		from = max(0, from-unseenLocations)
	}
	for {
		to, err := db.endOfBatch(ctx, from)
		if err == nil {
			err = db.scheduleBetween(ctx, period, from, to)
		}
		if err != nil {
			return err
		}
		if to == math.MaxInt64 {
			break
		}
		from = to
	}
	if full {
		db.nextFullSchedule.Store(time.Now().Add(fullSchedulePause).Unix())
	}
	if settled {
		db.scheduledLocation.Store(newest[0].Int())
	}
	return nil
}

// endOfBatch returns the id of the first location after a batch, or the largest number.
func (db *Audits) endOfBatch(ctx context.Context, from int64) (to int64, err error) {
	defer db.pool.Observe("schedule audits")()
	err = db.pool.QueryRowContext(ctx, "SELECT id FROM image_locations WHERE id >= ? ORDER BY id LIMIT 1 OFFSET ?", from, scheduleBatch).Scan(&to)
	if errors.Is(err, sql.ErrNoRows) {
		return math.MaxInt64, nil
	}
	return to, db.pool.Wrap(ctx, "schedule audits", err)
}

// scheduleBetween adds ids in [from, to). Multiples of the golden ratio, without their whole part, spread their times
// evenly.
func (db *Audits) scheduleBetween(ctx context.Context, period time.Duration, from, to int64) error {
	now := db.dialect.CurrentTime()
	recent := db.dialect.FormatTime(time.Now().Add(-min(period, recentLocation)))
	_, err := db.runStatement(ctx, "schedule audits", db.dialect.InsertIgnore()+" glimpse_location_audits (location_id, audited)"+
		" SELECT l.id, CASE WHEN l.created_at >= ? THEN "+now+" ELSE "+now+" - (l.id * 618034) % 1000000 * ? END"+
		" FROM image_locations l LEFT JOIN glimpse_location_audits a ON a.location_id = l.id WHERE a.location_id IS NULL AND l.deleted = 0 AND l.id >= ? AND l.id < ?",
		recent, int64(period.Seconds()), from, to) // microseconds per millionth of the period
	return err
}

// RequestAudits makes locations of an image due. An UPDATE with a subquery reads the whole table in MariaDB.
func (db *Audits) RequestAudits(ctx context.Context, imageID string, locationID int64) error {
	return db.write(ctx, "request audits", func(w *writer) error {
		ids, err := engine.QueryStrings(ctx, w, "SELECT id FROM image_locations WHERE image_id = ? AND ? IN (0, id) AND "+live, imageID, locationID)
		w.Exec("UPDATE glimpse_location_audits SET audited = 0, claimed_until = 0 WHERE (claimed_until <= "+
			db.dialect.CurrentTime()+" OR token LIKE '"+failedAudit+"%')"+
			" AND location_id"+engine.InList(ids), engine.AppendStrings(nil, ids)...)
		return err
	})
}

const auditColumns = "SELECT l.image_id, a.location_id, a.audited, a.damaged, a.token" +
	" FROM glimpse_location_audits a JOIN image_locations l ON l.id = a.location_id AND l.deleted = 0"

// DueAudits returns the locations whose last audit was more than a period ago.
func (db *Audits) DueAudits(ctx context.Context, node string, period time.Duration, after registry.LocationAudit, n int) ([]registry.LocationAudit, error) {
	now := db.dialect.CurrentTime()
	last := int64(0)
	if !after.Last.IsZero() {
		last = after.Last.UnixMicro()
	}
	where, args := " WHERE a.audited <= "+now+" - ? AND a.audited >= ? AND (a.audited > ? OR a.location_id > ?) AND a.claimed_until <= "+now,
		[]any{period.Microseconds(), last, last, after.LocationID}
	if node != "" {
		where += " AND NOT EXISTS (SELECT 1 FROM glimpse_location_node h WHERE h.location_id = a.location_id AND h.node <> ?)"
		args = append(args, node)
	}
	return db.queryAudits(ctx, "due audits", auditColumns+where+" ORDER BY a.audited, a.location_id LIMIT ?", append(args, n)...)
}

// DamagedLocations first reads the marks in two tables, through ownIndexes. In a single query, the database would
// join all locations.
func (db *Audits) DamagedLocations(ctx context.Context, n int) (all []registry.LocationAudit, err error) {
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT location_id FROM glimpse_location_audits WHERE damaged = 1 UNION SELECT location_id FROM glimpse_location WHERE bad = 1 ORDER BY location_id LIMIT ?", n)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "damaged locations", err)
	}
	for batch := range slices.Chunk(ids, lookupBatch) {
		// A download can mark a location that has no audit yet.
		some, err := db.queryAudits(ctx, "damaged locations", "SELECT l.image_id, l.id, a.audited, a.damaged, a.token"+
			" FROM image_locations l LEFT JOIN glimpse_location_audits a ON a.location_id = l.id"+
			" WHERE l.deleted = 0 AND l.id"+engine.InList(batch)+" ORDER BY l.id", engine.AppendStrings(nil, batch)...)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (db *Audits) queryAudits(ctx context.Context, op, query string, args ...any) (all []registry.LocationAudit, err error) {
	defer db.pool.Observe(op)()
	all, err = engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.LocationAudit, error) {
		_, count, _ := strings.Cut(c[4].String, failedAudit)
		failures, _ := strconv.Atoi(count) // 0 for the token of a claim
		return registry.LocationAudit{
			ImageID: c[0].String, LocationID: c[1].Int(), Last: time.UnixMicro(c[2].Int()).UTC(), Damaged: c[3].Bool(),
			Failures: max(failures, 0),
		}, nil
	}, query, args...)
	return all, db.pool.Wrap(ctx, op, err)
}

// ClaimAudit reserves the audit of a location.
func (db *Audits) ClaimAudit(ctx context.Context, a registry.LocationAudit, token string, hold time.Duration) (bool, error) {
	now := db.dialect.CurrentTime()
	//mutate:replace TestConformance/sqlite/location_audits (claimed_until <= => (1 = 1 OR claimed_until <=
	n, err := db.runStatement(ctx, "claim audit", "UPDATE glimpse_location_audits SET token = ?, claimed_until = "+now+" + ? WHERE location_id = ? AND audited = ? AND (claimed_until <= "+now+" OR token = ?)",
		token, hold.Microseconds(), a.LocationID, a.Last.UnixMicro(), token)
	return n > 0, err
}

// failedAudit and the number of failures replace the token of an audit that waits. Earlier versions see a claim.
const failedAudit = "failed:"

// PostponeAudit makes a failed audit wait.
func (db *Audits) PostponeAudit(ctx context.Context, a registry.LocationAudit, token string, wait time.Duration) error {
	_, err := db.runStatement(ctx, "claim audit", "UPDATE glimpse_location_audits SET token = ?, claimed_until = "+
		db.dialect.CurrentTime()+" + ? WHERE location_id = ? AND token = ?",
		failedAudit+strconv.Itoa(a.Failures), wait.Microseconds(), a.LocationID, token)
	return err
}

// FinishAudit stores the result of the audit.
func (db *Audits) FinishAudit(ctx context.Context, locationID int64, token string, damaged bool) error {
	_, err := db.runStatement(ctx, "finish audit", "UPDATE glimpse_location_audits SET audited = "+db.dialect.CurrentTime()+", damaged = ?, token = '', claimed_until = 0 WHERE location_id = ? AND token = ?",
		damaged, locationID, token)
	return err
}

// reopenAudit makes a damaged location due, because its last audit has judged another pin. A running audit stores
// its own result.
func (w locationFacts) reopenAudit(locationID int64) {
	w.Exec("UPDATE glimpse_location_audits SET damaged = 0, audited = 0"+
		" WHERE location_id = ? AND damaged = 1 AND token = ''", locationID)
}

// AuditLoad describes the work of the auditors.
type AuditLoad struct {
	Bytes  float64       // of all locations
	Late   float64       // bytes whose last audit is too old, without audits that run, have failed or were requested
	Oldest time.Duration // the greatest age of such an audit
}

// MeasureAudits reads all locations. An audit is too old after the time late.
func (db *Audits) MeasureAudits(ctx context.Context, late time.Duration) (l AuditLoad, err error) {
	age := db.dialect.CurrentTime() + " - a.audited"
	var micros int64
	err = db.pool.QueryRowContext(ctx, "SELECT COALESCE(SUM(i.size * 1e0), 0),"+
		" COALESCE(SUM(i.size * 1e0 * (a.audited > 0)), 0), COALESCE(MAX("+age+"), 0)"+
		" FROM image_locations l JOIN images i ON i.id = l.image_id LEFT JOIN glimpse_location_audits a"+
		" ON a.location_id = l.id AND a.audited > 0 AND a.token = '' AND "+age+" > ?"+
		" WHERE l.deleted = 0 AND i.status IN ('active', 'deactivated')",
		late.Microseconds()).Scan(&l.Bytes, &l.Late, &micros)
	l.Oldest = time.Duration(micros) * time.Microsecond
	return l, db.pool.Wrap(ctx, "due audits", err)
}
