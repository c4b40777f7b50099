package sqlstore

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var copyJobTests = testGroup{
	"backlog hides no other project": func(t *testing.T, r testRegistry) {
		backlog, other := imageInStores("backlog", "main"), imageInStores("behind-backlog", "web")
		other.Locations[0].URL = "https://example.org/a"
		var stores []string
		for i := range dueRequests + 1 {
			stores = append(stores, fmt.Sprint("backlog", i))
		}
		request := func(m image.Image, due int64, stores []string) {
			updateImports(t, r, dbtest.CreateImage(t, r, m).ID, func(x *registry.Imports) {
				for i, store := range stores {
					at := time.Unix(due+int64(i), 0)
					x.Jobs = append(x.Jobs, &registry.CopyJob{Store: store, State: registry.CopyRequested, Project: m.ID, Due: at})
				}
			})
		}
		request(backlog, 1, stores)
		request(other, 2*dueRequests, stores[:1])
		jobs, err := r.DueCopies(t.Context(), registry.CopyQuery{Stores: stores})
		if len(jobs) != dueRequests+1 {
			t.Fatalf("%d jobs, %v", len(jobs), err)
		}
		if last := jobs[dueRequests]; last.ImageID != other.ID || !last.ReadsWeb || jobs[0].ReadsWeb {
			t.Errorf("from %+v to %+v", jobs[0], last)
		}
	},
	"jobs keep the order of the locations": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Active; return nil })
		testkit.Must(t, err)
		updateImports(t, r, m.ID, func(x *registry.Imports) {
			for _, store := range []string{"z", "gone", "a"} {
				x.Jobs = append(x.Jobs, &registry.CopyJob{Store: store, State: registry.CopyRequested})
			}
		})
		if got := dbtest.GetImage(t, r, m.ID).Locations; len(got) != 0 {
			t.Errorf("the reserved places are visible: %v", got)
		}
		for _, store := range []string{"other", "a", "z"} {
			up, err := r.BeginCopy(t.Context(), m.ID, store, "n1")
			testkit.Must(t, err)
			_, err = r.CompleteCopy(t.Context(), up.Token, "", func(m *image.Image) error {
				m.Locations = append(m.Locations, image.LocationIn(store, secret.Text("file:///"+store+"/"+m.ID)))
				return nil
			})
			testkit.Must(t, err)
		}
		updateImports(t, r, m.ID, func(x *registry.Imports) { x.Jobs = nil })
		var got []string
		for _, l := range dbtest.GetImage(t, r, m.ID).Locations {
			got = append(got, l.Metadata[image.StoreKey])
		}
		if want := []string{"z", "a", "other"}; !slices.Equal(got, want) {
			t.Errorf("the stores are %v, want %v", got, want)
		}
	},
	"only due jobs are found": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		updateImports(t, r, m.ID, func(x *registry.Imports) {
			old := x.Now.Add(-time.Hour)
			x.Jobs = []*registry.CopyJob{
				{Store: "rule", State: registry.CopyByRule, Due: old},
				{Store: "due", State: registry.CopyRequested, Due: x.Now},
				{Store: "leased", State: registry.CopyRequested, Lease: "x", Due: x.Now.Add(time.Hour)},
				{Store: "planned", State: registry.CopyPlanned},
				{Store: "left by n2", State: registry.CopyRequested, Node: "n2", Due: old},
				{Store: "elsewhere", State: registry.CopyRequested, Due: old},
			}
		})
		jobs, err := r.DueCopies(t.Context(), registry.CopyQuery{
			Node: "n1", ImageID: m.ID, Stores: []string{"rule", "due", "leased", "planned", "left by n2"}, RuleStores: []string{"rule", "due"},
		})
		testkit.Must(t, err)
		var got []string
		for _, j := range jobs {
			got = append(got, j.Store)
		}
		if want := []string{"left by n2", "due", "rule"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	},
	"parked task is claimed when it is due": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), true)
		updateImports(t, r, m.ID, func(x *registry.Imports) { x.Task(run.ID).Lease, x.Task(run.ID).Due = "", x.Now.Add(time.Hour) })
		checkKind(t, r.RenewTask(t.Context(), run, ""), image.Gone)
		checkNotClaimable(t, r, run.ID)
		updateImports(t, r, m.ID, func(x *registry.Imports) { x.Task(run.ID).Due = x.Now })
		if got, ok := claimTask(t, r, "n2", run.ID); !ok || !got.Resumed || !slices.Equal(got.Roles, run.Roles) {
			t.Errorf("got %#v, %v", got, ok)
		}
	},
}

func updateImports(t *testing.T, r registry.Registry, id string, fn func(*registry.Imports)) {
	t.Helper()
	_, _, err := r.UpdateImports(t.Context(), id, func(x *registry.Imports) error { fn(x); return nil })
	testkit.Must(t, err)
}

const listJobs = "SELECT image_id || '/' || store || '/' || state FROM " + copyJobTable

func TestNamedNodeHasAHeadStart(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		job := registry.CopyJob{
			ImageID: "a", Store: "far", State: registry.CopyRequested, Task: "t", Project: "p", Node: "n1", Lease: "l",
			Due: time.Now().UTC().Add(time.Second), Attempts: 1, Copied: 2, Failure: "full",
		}
		dbtest.CreateImage(t, db.Registry, imageInStores("a"))
		updateImports(t, db.Registry, "a", func(x *registry.Imports) { x.Jobs = append(x.Jobs, &job) })
		for _, step := range []struct {
			wait          time.Duration
			node, imageID string
			isDue         bool
		}{
			{0, "n1", "", false},
			{time.Second, "n1", "", true},
			{0, "n1", "other", false},
			{headStart - time.Second, "n2", "a", false},
			{time.Second, "n2", "a", true},
		} {
			time.Sleep(step.wait)
			jobs, err := db.ImportTasks.DueCopies(t.Context(), registry.CopyQuery{Node: step.node, ImageID: step.imageID, Stores: []string{"far"}})
			if err != nil || slices.Contains(jobs, job) != step.isDue {
				t.Errorf("%+v: %+v, %v", step, jobs, err)
			}
		}
		if jobs, err := db.ImportTasks.DueCopies(t.Context(), registry.CopyQuery{}); err != nil || len(jobs) > 0 {
			t.Errorf("without stores: %+v, %v", jobs, err)
		}
	})
}

func TestOnlyWaitingJobsHaveAPlace(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	checkPlaces := func(want string) {
		t.Helper()
		dbtest.CheckRows(t, db.pool, "SELECT group_concat(l.image_id || '/' || COALESCE(j.store, 'no-job') ORDER BY l.id) FROM image_locations l"+
			" LEFT JOIN glimpse_copy_jobs j ON j.location_id = l.id AND j.image_id = l.image_id AND j.state IN ('planned', 'requested')", want)
	}
	for id, stores := range [][]string{{"z", "y", "x"}, {"z", "y", "w"}} {
		updateImports(t, db.Registry, dbtest.CreateImage(t, db.Registry, imageInStores(fmt.Sprint(id))).ID,
			func(x *registry.Imports) {
				for _, store := range stores {
					x.Jobs = append(x.Jobs, &registry.CopyJob{Store: store, State: registry.CopyPlanned})
				}
				x.Jobs = append(x.Jobs, &registry.CopyJob{Store: "rule", State: registry.CopyByRule})
			})
	}
	updateImports(t, db.Registry, "0", func(x *registry.Imports) { x.Job("z").State = registry.CopyRequested })
	checkPlaces("0/z,0/y,0/x,1/z,1/y,1/w")
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error { w.movePlacesToEnd("0"); return nil }))
	checkPlaces("1/z,1/y,1/w,0/z,0/y,0/x")
	updateImports(t, db.Registry, "1", func(x *registry.Imports) {
		x.RemoveJob("z")
		x.Job("y").State = registry.CopyFailed
	})
	checkPlaces("1/w,0/z,0/y,0/x")
	dbtest.CheckRows(t, db.pool, listJobs+" WHERE image_id = '1'", "1/y/failed 1/w/planned 1/rule/rule")

	// After a purge, the row can be missing, or belong to another image.
	if askWriter(t, db, "UPDATE image_locations SET image_id = '0'", func(w *writer) bool { return w.findPlace("1", "w") != 0 }) {
		t.Error("a job has the place of another image")
	}
	if askWriter(t, db, "", func(w *writer) bool { w.place = 1000; return w.takePlace(image.Location{}) != 0 || w.place != 0 }) {
		t.Error("a location has taken a missing row, or the next location would get the same row")
	}
}

func TestImportsAreStoredCompletelyOrNotAtAll(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.CreateImage(t, db.Registry, imageInStores("a"))
	for _, c := range []struct {
		id, store, failure string
		changesRecord      bool
		err                error
		isRefused          bool
	}{
		{id: "a", store: "refused", err: io.EOF, isRefused: true},
		{id: "a", store: strings.Repeat("s", 256), isRefused: true},
		{id: "a", store: "long", failure: strings.Repeat("f", 65536), isRefused: true},
		{id: "a", store: "same"},
		{id: "a", store: "changed", changesRecord: true},
		{id: "deleted", store: "far"},
	} {
		_, changed, err := db.ImportTasks.UpdateImports(t.Context(), c.id, func(x *registry.Imports) error {
			if (x.Image == nil) != (c.id == "deleted") || x.Image == nil && len(x.Jobs) > 0 || x.LeaseEnd.Sub(x.Now) != time.Minute {
				t.Errorf("%s: %+v", c.id, x)
			}
			x.Jobs = append(x.Jobs, &registry.CopyJob{Store: c.store, State: registry.CopyDone, Failure: c.failure})
			if c.changesRecord {
				x.Image.MinDisk++
			}
			return c.err
		})
		if (err != nil) != c.isRefused || err == nil && changed != c.changesRecord {
			t.Errorf("%.10s: %v, %v", c.store, changed, err)
		}
	}
	dbtest.CheckRows(t, db.pool, listJobs, "a/same/done a/changed/done deleted/far/done")
}

func TestImportsChangeOnlyTheirRunningTasks(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	start := func() registry.TaskRun {
		return startTask(t, db.Registry, newRun(dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage()).ID), true)
	}
	run, _ := start(), start()
	for change, want := range map[string]int{"status = 'pending'": 1, "status = 'processing'": 1, "status = 'failure'": 0, "deleted = 1": 0} {
		if !askWriter(t, db, "UPDATE tasks SET "+change, func(w *writer) bool { all, _ := w.loadImportTasks(run.ImageID); return len(all) == want }) {
			t.Errorf("%s: want %d tasks", change, want)
		}
	}
	dbtest.ExecAll(t, db.pool, "UPDATE glimpse_tasks SET lease = ''")
	var old registry.ImportTask
	updateImports(t, db.Registry, run.ImageID, func(x *registry.Imports) {
		task := x.Task(run.ID)
		old = *task
		task.Node, task.Lease, task.Message = "new", "new", "new"
	})
	// Claims don't lock the image, so a transaction can have an outdated task.
	late := old
	late.Lease = "late"
	testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error { w.saveImportTask(old, late); return nil }))
	for _, changed := range []string{"glimpse_tasks WHERE node", "glimpse_tasks WHERE lease", "task_info WHERE message"} {
		dbtest.CheckRows(t, db.pool, "SELECT task_id FROM "+changed+" = 'new'", run.ID)
	}
}
