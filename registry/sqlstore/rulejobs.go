package sqlstore

import (
	"context"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// loadCopyJobs returns the jobs of some images, by the normalized ids of the images.
func (db *core) loadCopyJobs(
	ctx context.Context, q engine.Querier, ids []string,
) (map[string][]registry.CopyJob, error) {
	query := "SELECT " + copyJobColumns + " FROM " + copyJobTable + " WHERE image_id" + engine.InList(ids)
	jobs, err := engine.QueryRows(ctx, q, parseCopyJob, query, engine.AppendStrings(nil, ids)...)
	byImage := map[string][]registry.CopyJob{}
	for _, j := range jobs {
		id := db.dialect.NormalizeID(j.ImageID)
		byImage[id] = append(byImage[id], j)
	}
	return byImage, err
}

// removeRuleJobs removes jobs that no request wants. A node that runs one of them stops when it renews its lease.
func (w *writer) removeRuleJobs(imageID string, stores []string) {
	for _, store := range stores {
		//mutate:replace TestRulesLeaveOtherJobsAlone AND state = ? => AND ? <> ''
		w.Exec("DELETE FROM "+copyJobTable+" WHERE image_id = ? AND store = ? AND state = ?", imageID, store, string(registry.CopyByRule))
	}
}

// CountRuleJobs reads only the jobs of rules and their images. The job of a deleted image stays until a node claims it.
func (db *Keeping) CountRuleJobs(ctx context.Context) ([]registry.RuleJobCount, error) {
	defer db.pool.Observe("count rule jobs")()
	query := "SELECT " + db.dialect.KeepOrder() + "j.store, j.lease <> '' AND j.due > " + db.dialect.CurrentTime() + " AS running," +
		" SUBSTR(j.failure, 1, 300) AS reason, COUNT(*), COALESCE(SUM(i.size), 0), MIN(j.image_id)" +
		//mutate:replace TestOnlyJobsOfRulesAreCounted AND +i.deleted = 0 =>
		" FROM " + copyJobTable + " j CROSS JOIN images i ON i.id = j.image_id WHERE j.state = ? AND +i.deleted = 0" +
		" GROUP BY j.store, running, reason ORDER BY j.store, running, reason"
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.RuleJobCount, error) {
		return registry.RuleJobCount{
			Store: c[0].String, Running: c[1].Bool(), Reason: c[2].String, Images: int(c[3].Int()), Bytes: c[4].Int(), Example: c[5].String,
		}, nil
	}, query, string(registry.CopyByRule))
	return all, db.pool.Wrap(ctx, "count rule jobs", err)
}
