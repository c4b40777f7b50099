package sqlstore

import (
	"context"
	"slices"
	"time"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// A database that has lost everything looks like that of a new cloud, so only a node can know the difference. The node
// keeps a Trace outside the database. The records are gone if the database has another cluster secret now, and no image
// from the time of the trace. A purge and a backup keep the secret, and a dump of Glance's tables has the old images.

// lossSetting tells all nodes and commands about a loss. Its value is Trace.Newest, or lossSettled. Earlier versions
// ignore the row.
const lossSetting, lossSettled = "lost_records", "settled"

// Trace describes a database with images. It contains no secret. The zero value says that no image can be lost.
type Trace struct {
	Seal   string    // see sealOf
	Newest time.Time // the creation of the newest image
}

// Records is the result of CheckRecords.
type Records struct {
	HasTables bool
	AreGone   bool
	Trace     Trace // for the next check

	setting string // the value that lossSetting must get; "": no change
}

// CheckRecords compares the database with the trace of an earlier check, and changes nothing.
func (db *Settings) CheckRecords(ctx context.Context, last Trace) (Records, error) {
	defer db.pool.Observe("check records")()
	c, err := engine.QueryRow(ctx, db.pool, "SELECT (SELECT value FROM glimpse_setting WHERE name = 'secret'),"+
		" (SELECT value FROM glimpse_setting WHERE name = ?), (SELECT MIN(created_at) FROM images),"+
		" (SELECT MAX(created_at) FROM images), EXISTS (SELECT 1 FROM images WHERE deleted = 0)", lossSetting)
	if err != nil {
		return db.checkTables(ctx, last, db.pool.Wrap(ctx, "check records", err))
	}
	seal, noted := sealOf(c[0].String), c[1].String
	oldest, _ := c[2].Time() // an invalid time of a Glance counts as very old
	lostUntil, _ := time.Parse(time.RFC3339Nano, noted)
	if noted == "" && last.Seal != seal {
		lostUntil = last.Newest
	}
	r := Records{HasTables: true}
	switch {
	case !lostUntil.IsZero() && (!c[2].Valid || oldest.After(lostUntil)):
		r.AreGone, r.Trace = true, last
		if noted == "" {
			r.setting = lostUntil.Format(time.RFC3339Nano)
		}
		return r, nil
	case noted != "" && noted != lossSettled: // otherwise a later purge of the old images would look like the loss
		r.setting = lossSettled
	}
	if c[4].Bool() {
		r.Trace.Seal = seal
		r.Trace.Newest, _ = c[3].Time()
	}
	return r, nil
}

// checkTables explains a failed query. While a dump is loaded, only one table is missing at a time.
func (db *Settings) checkTables(ctx context.Context, last Trace, cause error) (Records, error) {
	if image.KindOf(cause) == image.Unavailable {
		return Records{}, cause
	}
	names, err := db.pool.ListTables(ctx, db.pool)
	if err != nil || slices.Contains(names, "images") || slices.Contains(names, "glimpse_setting") {
		return Records{}, cause
	}
	return Records{AreGone: !last.Newest.IsZero(), Trace: last}, nil
}

// ShareRecords stores the beginning or the end of a loss, for the nodes and commands that have no trace.
func (db *Settings) ShareRecords(ctx context.Context, r Records) (err error) {
	switch r.setting {
	case "":
	case lossSettled:
		err = db.AcceptLoss(ctx)
	default:
		_, err = db.InitSetting(ctx, lossSetting, r.setting)
	}
	return err
}

// AcceptLoss declares that this database lacks no records of an earlier one.
func (db *Settings) AcceptLoss(ctx context.Context) error {
	_, err := db.runStatement(ctx, "accept loss", "INSERT INTO glimpse_setting (name, value) VALUES (?, ?)"+
		db.dialect.OnDuplicateKey("name", "value = ?"), lossSetting, lossSettled, lossSettled)
	return err
}
