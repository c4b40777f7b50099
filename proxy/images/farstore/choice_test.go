package farstore

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
)

// listedNodes is a database in which each node with a record runs.
type listedNodes struct {
	Registry
	workers []registry.NodeRow
	records []registry.StoreRecord
	err     error
}

func (l listedNodes) StoreWorkers(context.Context, string) ([]registry.NodeRow, error) {
	return l.workers, l.err
}

func (l listedNodes) StoreRecords(context.Context) ([]registry.StoreRecord, error) {
	return l.records, nil
}

func (l listedNodes) LiveNodes(context.Context) (all []registry.NodeRow, _ error) {
	for _, r := range l.records {
		all = append(all, registry.NodeRow{ID: r.Node})
	}
	return all, nil
}

func TestCallGoesOnlyToNodesWithTheStore(t *testing.T) {
	db := listedNodes{
		workers: []registry.NodeRow{{ID: "draining", State: "draining"}, {ID: "ready"}},
		records: []registry.StoreRecord{
			{Node: "third zone", Store: "far", Live: true},
			{Node: "other store", Store: "other", Live: true},
			{Node: "earlier version", Store: "far"},
			{Node: "ready", Store: "far", Live: true, InZone: true},
		},
	}
	for recorded, want := range map[bool][]string{false: {"ready", "draining"}, true: {"ready", "draining", "third zone"}} {
		var called []string
		store := New(Config{Registry: db, Dial: func(_ context.Context, n registry.NodeRow) (net.Conn, error) {
			called = append(called, n.ID)
			return nil, errFault
		}}).Wrap(origin.Store{ID: "far", Zone: "site", Recorded: recorded}).(*Store)
		for range 20 { // the order of equal nodes is random
			called = nil
			if _, _, err := store.begin(t.Context(), message{Op: opCheck}); !errors.Is(err, errNoWorker) || !slices.Equal(called, want) {
				t.Fatalf("recorded: %v: called %q, %v", recorded, called, err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := store.begin(ctx, message{Op: opCheck}); !errors.Is(err, context.Canceled) {
			t.Errorf("the caller has left: %v", err)
		}
	}
}

func TestZoneDecidesWhoWorksOnStore(t *testing.T) {
	type roles struct{ far, served, unattended bool }
	for name, c := range map[string]struct {
		store origin.Store
		db    listedNodes
		want  roles
	}{
		"no zone":         {},
		"own folder":      {store: origin.Store{Zone: "site", Unshared: true}},
		"own zone":        {store: origin.Store{Zone: "centre"}, want: roles{served: true}},
		"recorded":        {store: origin.Store{Zone: "centre", Recorded: true}, want: roles{far: true}},
		"absent site":     {store: origin.Store{Zone: "site"}, want: roles{true, true, true}},
		"read-only":       {store: origin.Store{Zone: "site", ReadOnly: true}, want: roles{true, true, false}},
		"running site":    {origin.Store{Zone: "site"}, listedNodes{workers: make([]registry.NodeRow, 1)}, roles{true, true, false}},
		"unknown workers": {origin.Store{Zone: "site"}, listedNodes{err: errFault}, roles{true, true, false}},
	} {
		s := New(Config{Registry: c.db, Zone: "centre"})
		c.store.Backend = mem.New("far")
		far := s.Wrap(c.store) != c.store.Backend
		unattended, err := s.Unattended(t.Context())
		if got := (roles{far, len(s.configured) > 0, len(unattended) > 0}); got != c.want || !errors.Is(err, c.db.err) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// Without the credentials, a node can't confirm that a name is free of unfinished data.
func TestRecordedStoreAbortsNoName(t *testing.T) {
	if _, err := (absentPublisher{}).AbortPublic(t.Context(), backends.PublicName{}); err == nil {
		t.Error("no error")
	}
}
