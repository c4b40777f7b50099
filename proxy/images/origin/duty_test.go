package origin

import (
	"context"
	"errors"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// heldFiles is a database that names one node for all files.
type heldFiles struct {
	registry.Registry
	node string
	err  error
}

func (h heldFiles) Holder(context.Context, int64) (string, error) { return h.node, h.err }

func TestNodeWorksOnlyOnStoresThatItReaches(t *testing.T) {
	down := errors.New("the database fails")
	for name, c := range map[string]struct {
		store                Store
		holder               string
		hasNodes, hypervisor bool
		err                  error

		want        Duty
		far, cleans bool
	}{
		"no zone":         {want: OwnDuty, cleans: true},
		"own zone":        {store: Store{Zone: "own"}, want: OwnDuty, cleans: true},
		"read-only":       {store: Store{ReadOnly: true}, want: OwnDuty},
		"no credentials":  {store: Store{Zone: "own", Recorded: true}, far: true},
		"running site":    {store: Store{Zone: "site"}, hasNodes: true, far: true},
		"absent site":     {store: Store{Zone: "site"}, want: StandIn, far: true},
		"unknown nodes":   {store: Store{Zone: "site"}, err: down, far: true},
		"hypervisor":      {store: Store{Zone: "site"}, hypervisor: true, far: true},
		"own file":        {store: Store{Zone: "site", Unshared: true}, holder: "n1", want: OwnDuty, cleans: true},
		"file of another": {store: Store{Zone: "site", Unshared: true}, holder: "n2", cleans: true},
		"unknown holder":  {store: Store{Unshared: true}, err: down, cleans: true},
	} {
		c.store.ID = "main"
		stores, err := NewStores([]Store{c.store}, "", false)
		testkit.Must(t, err)
		s := New(Config{
			Registry: heldFiles{node: c.holder, err: c.err}, Stores: stores, NodeID: "n1", Clustered: true,
			Near:     func(zone string) bool { return zone != "site" && !c.hypervisor },
			HasNodes: func(context.Context, *Store) (bool, error) { return c.hasNodes, c.err },
		})
		if got, err := s.Resolver.DutyFor(t.Context(), image.LocationIn("main", "mem://m/x")); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: duty %d, %v", name, got, err)
		}
		if got, err := s.Resolver.DutyFor(t.Context(), image.LocationIn("unknown", "mem://m/x")); got != NoDuty ||
			err != nil {
			t.Errorf("%s: duty %d for an unknown store, %v", name, got, err)
		}
		r := s.Resolver.Reach()
		if s.Resolver.IsFar(&c.store) != c.far || slices.Contains(r.Stores, "main") != c.cleans || (len(r.LocalStores) > 0) != c.store.Unshared {
			t.Errorf("%s: far: %v, cleans %+v", name, s.Resolver.IsFar(&c.store), r)
		}
		testkit.Must(t, s.Close(t.Context()))
	}
}

func TestRecordedStoreReplacesNoConfiguredOne(t *testing.T) {
	s, err := NewStores([]Store{{ID: "main"}}, "main", false)
	testkit.Must(t, err)
	reads := 0
	s.SetRefresh(func(context.Context) {
		reads++
		s.SetRecorded([]*Store{{ID: "main", Recorded: true}, {ID: "site", Recorded: true}})
	})
	for _, id := range []string{"site", "main"} {
		if st := s.Find(t.Context(), image.LocationIn(id, "mem://m/x")); st == nil || st.Recorded != (id == "site") {
			t.Errorf("%s: %+v", id, st)
		}
	}
	if reads != 1 || len(s.All()) != 1 || len(s.Known()) != 2 {
		t.Errorf("after %d reads: %+v", reads, s.Known())
	}
}

// Another node has another folder, and can't change an answer about the data.
func TestOthersReadOnlyAfterFaultOfSharedStore(t *testing.T) {
	g := newGroup(t, nil)
	for _, unshared := range []bool{false, true} {
		for i, err := range []error{backends.ErrUnavailable, chunk.ErrNotFound, chunk.ErrChanged, chunk.ErrRange} {
			got := g.Reader.OthersMayRead(Resolved{Store: &Store{Unshared: unshared}}, err)
			if got != (i == 0 && !unshared) {
				t.Errorf("own folder: %v, %v: got %v", unshared, err, got)
			}
		}
	}
}
