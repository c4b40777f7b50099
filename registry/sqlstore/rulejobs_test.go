package sqlstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestRulesLeaveOtherJobsAlone(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	for _, id := range []string{"a", "b"} {
		dbtest.CreateImage(t, db.Registry, imageInStores(id))
		updateImports(t, db.Registry, id, func(x *registry.Imports) {
			for i, state := range []registry.CopyState{"done", "failed", "requested", "rule", "done"} {
				x.Jobs = append(x.Jobs, &registry.CopyJob{Store: fmt.Sprint(i), State: state})
			}
		})
	}
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
		w.addRuleJobs("a", []string{"0", "1", "2"})
		w.removeRuleJobs("a", []string{"2", "3"})
		return nil
	}))
	dbtest.CheckRows(t, db.pool, listJobs, "a/0/rule a/1/rule a/2/requested a/4/done b/0/done b/1/failed b/2/requested b/3/rule b/4/done")
}

func TestOnlyJobsOfRulesAreCounted(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		later := time.Now().Add(time.Second)
		for id, job := range map[string]registry.CopyJob{
			"running":   {State: registry.CopyByRule, Lease: "x", Due: later},
			"expired":   {State: registry.CopyByRule, Lease: "x", Due: time.Now()},
			"postponed": {State: registry.CopyByRule, Due: later},
			"failing":   {State: registry.CopyByRule, Failure: "full"},
			"deleted":   {State: registry.CopyByRule},
			"requested": {State: registry.CopyRequested},
		} {
			updateImports(t, db.Registry, dbtest.Upload(t, db.Registry, id, "key").ID, func(x *registry.Imports) { x.Jobs = append(x.Jobs, &job) })
		}
		dbtest.ExecAll(t, db.pool, "UPDATE images SET deleted = 1 WHERE id = 'deleted'")
		want := []registry.RuleJobCount{
			{Images: 2, Bytes: 2, Example: "expired"},
			{Images: 1, Bytes: 1, Example: "failing", Reason: "full"},
			{Images: 1, Bytes: 1, Example: "running", Running: true},
		}
		if got, err := db.Keeping.CountRuleJobs(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
