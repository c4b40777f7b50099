package sqlstore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// tagRules want each image in the stores that its tags name.
type tagRules struct{}

func (tagRules) HasRules() bool                      { return true }
func (tagRules) WantedStores(m image.Image) []string { return m.Tags }
func (tagRules) StoreOf(l image.Location) string     { return l.Metadata[image.StoreKey] }

// imageInStores returns an active image with a location in each store.
func imageInStores(id string, stores ...string) image.Image {
	m := dbtest.NewQueuedImage()
	m.ID, m.Status = id, image.Active
	for i, store := range stores {
		m.Locations = append(m.Locations, image.LocationIn(store, secret.Text(fmt.Sprint("file:///", i, "/", id))))
	}
	return m
}

const listNotes = "SELECT image_id || '/' || store FROM glimpse_keep_copies"

func TestPlanOfOneCopy(t *testing.T) {
	db := openDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	const created = 100
	for _, c := range []struct {
		isPresent, isImporting, isRemoved bool
		noted                             int64
		job                               registry.CopyState
		want                              string
	}{
		{want: "missing add"},
		{noted: created, want: "removed"},
		{noted: created - 1, want: "missing add"}, // an earlier image with the same id
		{isRemoved: true, isImporting: true, want: "removed note"},
		{isPresent: true, want: "present note"},
		{isPresent: true, isImporting: true, want: "present"},
		{isPresent: true, isRemoved: true, noted: created, want: "present"},
		{job: registry.CopyByRule, want: "missing reason"},
		{job: registry.CopyByRule, noted: created, want: "removed cancel"},
		{job: registry.CopyRequested, noted: created, want: "removed"},
		{job: registry.CopyDone, want: "missing add"},
		{job: registry.CopyFailed, want: "missing add"},
		{job: registry.CopyFailed, isImporting: true, want: "missing reason"},
	} {
		m, key := imageInStores("a", "main"), copyKey{"a", "far"}
		if c.isPresent {
			m = imageInStores("a", "main", "far")
		}
		m.Tags, m.CreatedAt = []string{"far"}, time.Unix(created, 0)
		if c.isImporting {
			m.Properties = map[string]string{importLockProperty: "task"}
		}
		jobs := []registry.CopyJob{{Store: "other", State: registry.CopyPlanned}}
		if c.job != "" {
			jobs = append(jobs, registry.CopyJob{Store: "far", State: c.job, Failure: " reason"})
		}
		k := db.planImage(tagRules{}, m, keepFacts{
			jobs: map[string][]registry.CopyJob{"a": jobs}, noted: map[copyKey]int64{key: c.noted}, removed: map[copyKey]bool{key: c.isRemoved},
		})
		got := string(k.copies[0].State) + k.copies[0].Reason +
			strings.Repeat(" add", len(k.addJobs)) + strings.Repeat(" note", len(k.note)) + strings.Repeat(" cancel", len(k.removeJobs))
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOnlyAnImportExplainsARemovedCopy(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	const toFar, staged = `{"backend": ["far"]}`, `{"import_req": {"method": {"name": "glance-direct"}}}`
	for i, c := range []struct {
		status, input string // of a task from second 10 to second 20
		deleted       []int  // the seconds of the removals
		isRemoved     bool
	}{
		{"failure", toFar, []int{10, 21}, false},
		{"failure", toFar, []int{9}, true},
		{"failure", toFar, []int{22}, true},
		{"failure", toFar, []int{15, 15, 15, 30, 15, 15, 15}, true},
		{"failure", `{"backend": ["other"]}`, []int{15}, true},
		{"success", toFar, []int{15}, true},
		{"success", staged, []int{15}, false},
		{"processing", staged, []int{30}, false},
		{"success", "{}", []int{15}, true},
	} {
		m := imageInStores(fmt.Sprint(i), append(slices.Repeat([]string{"far"}, len(c.deleted)), "main")...)
		m.Tags = []string{"far"}
		m = dbtest.CreateImage(t, db.Registry, m)
		at := func(second int) string { return db.dialect.FormatTime(time.Unix(int64(second), 0)) }
		testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
			w.Exec("INSERT INTO tasks (id, image_id, status, created_at, updated_at, type, owner, deleted) VALUES (?, ?, ?, ?, ?, '', '', 0)",
				m.ID, m.ID, c.status, at(10), at(20))
			w.Exec("INSERT INTO task_info (task_id, input) VALUES (?, ?)", m.ID, c.input)
			for j, second := range c.deleted {
				w.Exec("UPDATE image_locations SET deleted = 1, deleted_at = ? WHERE id = ?", at(second), m.Locations[j].ID)
			}
			return nil
		}))
		m = dbtest.GetImage(t, db.Registry, m.ID)
		dbtest.FailEachQuery(t, db.pool, func(q engine.Querier) error {
			facts, err := db.loadKeepFacts(t.Context(), q, tagRules{}, []image.Image{m})
			if err == nil && !maps.Equal(facts.removed, map[copyKey]bool{{m.ID, "far"}: c.isRemoved}) {
				t.Errorf("%+v: got %v", c, facts.removed)
			}
			return err
		})
	}
}

func TestChangesOfRecordsApplyRules(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	db.Keeping.SetKeepRules(tagRules{})
	dbtest.CreateImage(t, db.Registry, imageInStores("a", "main", "main", "far", "", strings.Repeat("s", 65)))
	updateImage(t, db.Registry, "a", func(m *image.Image) { m.Locations = m.Locations[:1] })
	dbtest.CheckRows(t, db.pool, listNotes, "a/far")
	dbtest.ExecAll(t, db.pool, "DELETE FROM image_locations WHERE deleted = 1") // a purge
	updateImage(t, db.Registry, "a", func(m *image.Image) { m.Tags = []string{"far", "new"} })
	dbtest.CheckRows(t, db.pool, listJobs, "a/new/rule")
	_, err := db.Images.UpdateTag(t.Context(), "a", "x", 10, func(m *image.Image) error { m.Tags = append(m.Tags, "x"); return nil })
	testkit.Must(t, err)
	dbtest.CheckRows(t, db.pool, listJobs, "a/new/rule a/x/rule")
	updateImage(t, db.Registry, "a", func(m *image.Image) { m.Tags = nil })
	dbtest.CheckRows(t, db.pool, listJobs, "")

	for _, c := range []struct {
		status  image.Status
		deleted *time.Time
		want    bool
	}{{image.Deactivated, nil, true}, {image.Importing, nil, false}, {image.Active, new(time.Now()), false}} {
		before, after := imageInStores("b", "far"), imageInStores("b")
		before.Status, after.DeletedAt, after.Tags = c.status, c.deleted, []string{"far"}
		isCancelled := askWriter(t, db, "INSERT INTO glimpse_keep_copies VALUES ('b', 'far', 1)", func(w *writer) bool {
			w.addRuleJobs("b", after.Tags)
			w.noteRemovedCopies(before, after)
			return w.Row(listJobs) == nil
		})
		if isCancelled != c.want {
			t.Errorf("%+v: the removal has cancelled the job: %v", c, isCancelled)
		}
	}
}

func TestOutdatedPlansAreApplied(t *testing.T) {
	db, ctx := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)}), t.Context()
	dbtest.CreateImage(t, db.Registry, imageInStores("a", "main"))
	for _, tag := range []string{"main", "far", "main"} { // needs a note, a job, and the end of the job
		m := updateImage(t, db.Registry, "a", func(m *image.Image) { m.Tags = []string{tag} })
		for _, want := range []bool{true, false} {
			if plans, err := db.Keeping.PlanCopies(ctx, tagRules{}, []image.Image{m}); err != nil ||
				plans[0].Outdated != want {
				t.Errorf("%s: %+v, %v, want outdated = %v", tag, plans, err, want)
			}
			testkit.Must(t, db.Keeping.ApplyKeepRules(ctx, tagRules{}, "a"))
		}
	}
	testkit.Must(t, db.Keeping.ApplyKeepRules(ctx, tagRules{}, "deleted"))
}

func TestFailedQueryOfCopiesIsNoEmptyAnswer(t *testing.T) {
	db, ctx := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)}), t.Context()
	m := dbtest.CreateImage(t, db.Registry, imageInStores("a", "main"))
	errorOf := func(_ any, err error) error { return err }
	check := func(errs ...error) {
		t.Helper()
		for i, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "no such table") {
				t.Errorf("call %d: %v", i, err)
			}
		}
	}
	update := func() error {
		_, _, err := db.ImportTasks.UpdateImports(ctx, "a", func(*registry.Imports) error { t.Error("the caller gets incomplete data"); return nil })
		return err
	}
	dbtest.ExecAll(t, db.pool, "DROP TABLE "+copyJobTable)
	check(update(), db.Keeping.ApplyKeepRules(ctx, tagRules{}, "a"))
	testkit.Must(t, db.RemoveSchema(ctx))
	changes := registry.ImageChanges{Since: time.Unix(1, 0)}
	check(update(), db.Nodes.ForgetStore(ctx, "far"), db.Keeping.SaveKeepState(ctx, ""), db.Keeping.ForEachChangedImage(ctx, changes, nil), db.Settings.ForgetRestore(ctx),
		errorOf(db.Keeping.PlanCopies(ctx, tagRules{}, []image.Image{m})), errorOf(db.ImportTasks.DueCopies(ctx, registry.CopyQuery{Stores: []string{"far"}})),
		errorOf(db.Keeping.CountRuleJobs(ctx)), errorOf(db.Keeping.RuleRecords(ctx)), errorOf(db.Keeping.KeepState(ctx)), errorOf(db.Keeping.BookTransfer(ctx, "site", 1, 1)),
		errorOf(db.Nodes.StoreRecords(ctx)), errorOf(db.Nodes.StoreWorkers(ctx, "far")),
		errorOf(db.Settings.IsRestored(ctx)))
	dbtest.ExecAll(t, db.pool, "DROP TABLE image_locations")
	check(db.Keeping.ForEachChangedImage(ctx, changes, nil), errorOf(db.Keeping.ChangesFromNow(ctx)), errorOf(db.seemsLoaded(ctx, "image_locations")))
}
