package sqlstore

import (
	"context"
	"time"

	"glimpse/registry"
)

// jobs has the methods that are the same for all queues of jobs.
type jobs struct{ *core }

// claimJob returns the oldest job of a queue that is due and meets a further condition. Others can claim it only after hold.
func (w *writer) claimJob(queue string, hold time.Duration, and string, args ...any) (j registry.Job, ok bool) {
	now := w.db.dialect.CurrentTime()
	c := w.Row("SELECT image_id, token, tries FROM "+queue+" q WHERE due <= "+now+and+" ORDER BY due, image_id LIMIT 1"+w.db.dialect.ForUpdate(), args...)
	if c == nil {
		return j, false
	}
	j = registry.Job{Queue: queue, ImageID: c[0].String, Token: c[1].String, Tries: int(c[2].Int())}
	w.Exec("UPDATE "+queue+" SET due = "+now+" + ? WHERE image_id = ? AND token = ?", hold.Microseconds(), j.ImageID, j.Token)
	return j, true
}

// PostponeJob makes the job due after wait.
func (db jobs) PostponeJob(ctx context.Context, j registry.Job, wait time.Duration) (bool, error) {
	n, err := db.runStatement(ctx, "postpone job", "UPDATE "+j.Queue+" SET tries = ?, due = "+db.dialect.CurrentTime()+" + ? WHERE image_id = ? AND token = ?", j.Tries, wait.Microseconds(), j.ImageID, j.Token)
	return n > 0, err
}

// FinishJob removes the job.
func (db jobs) FinishJob(ctx context.Context, j registry.Job) (bool, error) {
	n, err := db.runStatement(ctx, "finish job", "DELETE FROM "+j.Queue+" WHERE image_id = ? AND token = ?", j.ImageID, j.Token)
	return n > 0, err
}
