package sqlstore

import (
	"slices"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"

	"github.com/google/go-cmp/cmp"
)

var taskTests = testGroup{
	"task is stored with its image": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), true)
		if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Importing || got.Properties[lockProperty] != run.ID {
			t.Errorf("got %#v", got)
		}
		got, err := r.Task(t.Context(), run.ID)
		testkit.Must(t, err)
		if d := cmp.Diff(run.Task, got); d != "" {
			t.Error(d)
		}
		testkit.Must(t, r.RenewTask(t.Context(), run, "Copied 5 MiB"))
		if got, err = r.Task(t.Context(), run.ID); err != nil || got.Status != registry.TaskProcessing || got.Message != "Copied 5 MiB" {
			t.Errorf("got %#v, %v", got, err)
		}
		run.Status, run.Message, run.Result = registry.TaskFailure, "broken", map[string]any{"image_id": m.ID}
		run.ExpiresAt = new(time.Now().UTC().Add(time.Hour).Truncate(time.Second))
		after, err := r.EndTask(t.Context(), run, func(x *registry.Imports) error {
			m := x.Image
			delete(m.Properties, lockProperty)
			return m.SetStatus(image.Queued)
		})
		testkit.Must(t, err)
		if after.Status != image.Queued || len(after.Properties) != 0 {
			t.Errorf("got %#v", after)
		}
		got, err = r.Task(t.Context(), run.ID)
		testkit.Must(t, err)
		got.UpdatedAt = run.UpdatedAt
		if d := cmp.Diff(run.Task, got); d != "" {
			t.Error(d)
		}
		checkKind(t, r.RenewTask(t.Context(), run, ""), image.Gone)
		_, err = r.EndTask(t.Context(), run, func(*registry.Imports) error { t.Error("the image of an ended task was changed"); return nil })
		checkKind(t, err, image.Gone)
	},
	"import completes only with the lease of its task": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), true)
		up, err := r.BeginImport(t.Context(), m.ID, "main", "n1")
		testkit.Must(t, err)
		complete := func(lease string) error {
			ctx := registry.WithTaskLease(t.Context(), registry.TaskLease{Task: run.ID, Lease: lease})
			keep := func(*image.Image) error { return nil }
			_, err := r.CompleteImport(ctx, up.Token, activation("file:///leased"), keep)
			return err
		}
		checkKind(t, complete("earlier"), image.Gone)
		testkit.Must(t, complete(run.Lease))
	},
	"ended task has no lease": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := newRun(m.ID)
		run.Status, run.ExpiresAt = registry.TaskSuccess, new(time.Now().Add(time.Hour))
		startTask(t, r, run, false)
		checkNotClaimable(t, r, run.ID)
	},
	"ended task has no signed URL": func(t *testing.T, r testRegistry) {
		input := func(uri string) map[string]any {
			return map[string]any{"import_req": map[string]any{"method": map[string]any{"name": "web-download", "uri": uri}}}
		}
		check := func(id, want string) {
			t.Helper()
			got, err := r.Task(t.Context(), id)
			testkit.Must(t, err)
			if d := cmp.Diff(input(want), got.Input); d != "" {
				t.Error(d)
			}
		}
		const signed, hidden = "https://host/path?Signature=secret&Expires=1", "https://host/path?***"
		run := newRun(dbtest.CreateImage(t, r, dbtest.NewQueuedImage()).ID)
		run.Input = input(signed)
		run = startTask(t, r, run, true)
		check(run.ID, signed) // another node may have to continue it
		run.Status = registry.TaskFailure
		_, err := r.EndTask(t.Context(), run, func(x *registry.Imports) error { return x.Image.SetStatus(image.Queued) })
		testkit.Must(t, err)
		check(run.ID, hidden)

		ended := newRun(dbtest.CreateImage(t, r, dbtest.NewQueuedImage()).ID)
		ended.Input, ended.Status = input(signed), registry.TaskSuccess
		check(startTask(t, r, ended, false).ID, hidden)
	},
	"refused task leaves the image": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := newRun(m.ID)
		_, _, err := r.StartTask(t.Context(), run, true, func(m *image.Image, _ registry.StagedUpload) error {
			m.Status = image.Importing
			return image.Errorf(image.Conflict, "no")
		})
		checkKind(t, err, image.Conflict)
		checkStatus(t, r, m.ID, image.Queued)
		_, err = r.Task(t.Context(), run.ID)
		checkKind(t, err, image.NotFound)
		run.Staged = "0123"
		_, _, err = r.StartTask(t.Context(), run, true, func(*image.Image, registry.StagedUpload) error { return nil })
		checkKind(t, err, image.Conflict)
	},
	"released task is claimed": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), true)
		checkNotClaimable(t, r, run.ID)
		testkit.Must(t, r.ReleaseTask(t.Context(), run))
		if got, ok := claimTask(t, r, "n2", run.ID); !ok || got.Attempts != 1 || !slices.Equal(got.Roles, run.Roles) || got.Lease == run.Lease || got.ImageID != m.ID {
			t.Errorf("got %#v %v", got, ok)
		}
	},
	"task of one node": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := newRun(m.ID)
		run.Node = "n7"
		startTask(t, r, run, false)
		checkNotClaimable(t, r, run.ID)
		if _, ok, err := r.ClaimTask(t.Context(), []string{"n7"}, func(registry.TaskRun) bool { return false }); ok || err != nil {
			t.Errorf("a refused task was claimed: %v", err)
		}
		if _, ok := claimTask(t, r, "n7", run.ID); !ok {
			t.Error("its own node can't claim it")
		}
	},
	"one of four nodes claims a task": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), false)
		claims := make(chan bool, 4)
		for range 4 {
			go func() {
				got, ok, err := r.ClaimTask(t.Context(), []string{"n2"}, anyTask)
				if err != nil {
					t.Error(err)
				}
				claims <- ok && got.ID == run.ID
			}()
		}
		owners := 0
		for range 4 {
			if <-claims {
				owners++
			}
		}
		if owners != 1 {
			t.Errorf("%d nodes have the task", owners)
		}
	},
	"task of a deleted image ends": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := startTask(t, r, newRun(m.ID), true)
		deleteImage(t, r, m.ID)
		run.Status, run.Message = registry.TaskFailure, "The image was deleted."
		_, err := r.EndTask(t.Context(), run, func(x *registry.Imports) error {
			if x.Image != nil {
				t.Error("a deleted image can be changed")
			}
			return nil
		})
		testkit.Must(t, err)
		if got, err := r.Task(t.Context(), run.ID); err != nil || got.Status != registry.TaskFailure {
			t.Errorf("got %#v %v", got, err)
		}
	},
	"pages of tasks": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		var ids []string
		for range 5 {
			run := newRun(m.ID)
			run.Owner, run.Status, run.ExpiresAt = "pages", registry.TaskSuccess, new(time.Now().Add(time.Hour))
			_, _, err := r.StartTask(t.Context(), run, false, func(*image.Image, registry.StagedUpload) error { return nil })
			testkit.Must(t, err)
			ids = append(ids, run.ID)
		}
		slices.Sort(ids)
		for _, key := range []string{"", "id", "status", "created_at", "updated_at", "expires_at"} {
			for _, ascending := range []bool{true, false} {
				var got []string
				q := registry.TaskQuery{Owner: "pages", Type: registry.TaskImageImport, Status: registry.TaskSuccess, ImageID: m.ID, Limit: 2, SortKey: key, Ascending: ascending}
				for {
					page, err := r.Tasks(t.Context(), q)
					testkit.Must(t, err)
					for _, task := range page {
						got = append(got, task.ID)
					}
					if len(page) < 2 {
						break
					}
					q.Marker = page[1].ID
				}
				if slices.Sort(got); !slices.Equal(got, ids) {
					t.Errorf("by %q: got %v, want %v", key, got, ids)
				}
			}
		}
		for _, owner := range []string{"nobody", "🚀"} {
			if all, err := r.Tasks(t.Context(), registry.TaskQuery{Owner: owner, Limit: 9}); err != nil || len(all) != 0 {
				t.Errorf("got %v %v", all, err)
			}
		}
	},
	"expired tasks disappear": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		run := newRun(m.ID)
		run.Status, run.ExpiresAt = registry.TaskSuccess, new(time.Now().Add(-time.Minute))
		startTask(t, r, run, false)
		if all, err := r.Tasks(t.Context(), registry.TaskQuery{ImageID: m.ID, Limit: 9}); err != nil || len(all) != 0 {
			t.Errorf("got %v %v", all, err)
		}
		_, err := r.Task(t.Context(), run.ID)
		checkKind(t, err, image.NotFound)
	},
	"unknown tasks": func(t *testing.T, r testRegistry) {
		_, err := r.Task(t.Context(), uuid.New().String())
		checkKind(t, err, image.NotFound)
		_, err = r.Tasks(t.Context(), registry.TaskQuery{Marker: uuid.New().String(), Limit: 1})
		checkKind(t, err, image.NotFound)
		_, err = r.Tasks(t.Context(), registry.TaskQuery{SortKey: "password", Limit: 1})
		checkKind(t, err, image.Invalid)
		_, _, err = r.StartTask(t.Context(), newRun(uuid.New().String()), true, func(*image.Image, registry.StagedUpload) error { return nil })
		checkKind(t, err, image.NotFound)
	},
	"staged data becomes a location":       testStagedImport,
	"staged data of a deleted image":       testDeletedStaged,
	"staged images are queued again":       testDiscardStaged,
	"aborted staging queues the image":     testAbortedStaging,
	"import adds data to the image":        testCompleteImport,
	"import of an image in another status": testImportRefused,
}

var expiredTaskTests = testGroup{
	"another node claims the task": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		old := startTask(t, r, newRun(m.ID), true)
		run, ok := registry.TaskRun{}, false
		for !ok { // the lease lasts a millisecond
			testkit.Must(t, t.Context().Err())
			run, ok = claimTask(t, r, "n2", old.ID)
		}
		begin := func(run registry.TaskRun) error {
			ctx := registry.WithTaskLease(t.Context(), registry.TaskLease{Task: run.ID, Lease: run.Lease})
			_, err := r.BeginImport(ctx, m.ID, "main", "n1")
			return err
		}
		checkKind(t, begin(old), image.Gone)
		testkit.Must(t, begin(run))
		checkKind(t, r.RenewTask(t.Context(), old, ""), image.Gone)
		old.Status = registry.TaskSuccess
		_, err := r.EndTask(t.Context(), old, func(*registry.Imports) error { t.Error("the former owner changed the image"); return nil })
		checkKind(t, err, image.Gone)
		run.Status = registry.TaskSuccess
		_, err = r.EndTask(t.Context(), run, func(*registry.Imports) error { return nil })
		testkit.Must(t, err)
	},
	"late staging is refused":     testLateStaging,
	"late import keeps the image": testLateImport,
}

const lockProperty = "os_glance_import_task"

func newRun(imageID string) registry.TaskRun {
	return registry.TaskRun{
		ID: uuid.New().String(), Type: registry.TaskImageImport, Status: registry.TaskPending, Owner: "p1", ImageID: imageID, UserID: "u1", RequestID: "req-1",
		Input: map[string]any{"image_id": imageID, "backend": []any{"main"}},
		Roles: []string{"member", "reader"},
	}
}

func startTask(t *testing.T, r registry.Registry, run registry.TaskRun, hold bool) registry.TaskRun {
	t.Helper()
	run, _, err := r.StartTask(t.Context(), run, hold, func(m *image.Image, _ registry.StagedUpload) error {
		m.Properties[lockProperty] = run.ID
		return m.SetStatus(image.Importing)
	})
	testkit.Must(t, err)
	return run
}

// checkNotClaimable claims all tasks. The tests of a group share the registry.
func checkNotClaimable(t *testing.T, r registry.Registry, id string) {
	t.Helper()
	if _, ok := claimTask(t, r, "n9", id); ok {
		t.Errorf("task %s was claimed", id)
	}
}

func anyTask(registry.TaskRun) bool { return true }

func claimTask(t *testing.T, r registry.Registry, node, id string) (registry.TaskRun, bool) {
	t.Helper()
	for {
		run, ok, err := r.ClaimTask(t.Context(), []string{node}, anyTask)
		testkit.Must(t, err)
		if !ok || run.ID == id {
			return run, ok
		}
	}
}
