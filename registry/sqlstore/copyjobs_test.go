package sqlstore

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var copyJobTests = testGroup{
	"jobs keep the order of the locations": func(t *testing.T, r registry.Registry) {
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
				m.Locations = append(m.Locations, image.LocationIn(store, image.Secret("file:///"+store+"/"+m.ID)))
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
	"only due jobs are found": func(t *testing.T, r registry.Registry) {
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
	"parked task is claimed when it is due": func(t *testing.T, r registry.Registry) {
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
