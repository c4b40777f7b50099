package sqlstore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestStoreWorkersAreLiveNodesOfZone(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		for _, n := range []registry.NodeRow{
			{ID: "a-draining", Zone: "site", Role: "member", State: "draining", Epoch: 1, TTL: time.Hour},
			{ID: "edge", Zone: "site", Role: "edge", Epoch: 1, TTL: time.Hour},
			{ID: "member", Zone: "site", Role: "member", Epoch: 1, TTL: time.Hour},
			{ID: "client", Zone: "site", Role: "client", Epoch: 1, TTL: time.Hour},
			{ID: "dead", Zone: "site", Role: "member", Epoch: 1, TTL: -time.Hour},
			{ID: "earlier version", Zone: "site", Role: "member", Epoch: 2, TTL: time.Hour},
			{ID: "centre", Zone: "centre", Role: "member", Epoch: 1, TTL: time.Hour},
		} {
			testkit.Must(t, db.Nodes.SaveHeartbeat(ctx, n))
			r := registry.StoreRecord{Store: "ceph", Zone: "site", Epoch: 1, InZone: n.Zone == "site", Description: "{}"}
			testkit.Must(t, db.Nodes.RecordStores(ctx, n.ID, []registry.StoreRecord{r}))
		}
		workers, err := db.Nodes.StoreWorkers(ctx, "ceph")
		testkit.Must(t, err)
		var ids []string
		for _, n := range workers {
			ids = append(ids, n.ID)
		}
		if want := []string{"edge", "member", "a-draining"}; !slices.Equal(ids, want) {
			t.Errorf("workers: %v, want %v", ids, want)
		}
		records, err := db.Nodes.StoreRecords(ctx)
		if err != nil || len(records) != 7 || !records[0].InZone || records[6].Node != "centre" || !records[6].Live {
			t.Errorf("the record of another zone must come last: %+v, %v", records, err)
		}
	})
}

func TestStoreIsForgottenOnlyWithoutRunningNodes(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		testkit.Must(t, db.Nodes.SaveHeartbeat(ctx, registry.NodeRow{ID: "n", Epoch: 1, TTL: time.Hour}))
		testkit.Must(t, db.Nodes.RecordStores(ctx, "n", []registry.StoreRecord{{Store: "a", Epoch: 1}, {Store: "b", Epoch: 1}}))
		rules := []registry.RuleRecord{{Store: "a", Node: "n", Rules: "{}"}, {Store: "b", Node: "n", Rules: "{}"}}
		testkit.Must(t, db.Keeping.RecordRules(ctx, rules, nil))
		updateImports(t, db.Registry, dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage()).ID,
			func(x *registry.Imports) {
				x.Jobs = []*registry.CopyJob{{Store: "a", State: registry.CopyByRule}, {Store: "b", State: registry.CopyByRule}}
			})
		if err := db.Nodes.ForgetStore(ctx, "a"); image.KindOf(err) != image.Conflict {
			t.Errorf("with a running node: %v", err)
		}
		testkit.Must(t, db.Nodes.RemoveNode(ctx, "n", 1))
		testkit.Must(t, db.Nodes.ForgetStore(ctx, "a"))
		if err := db.Nodes.ForgetStore(ctx, "a"); image.KindOf(err) != image.NotFound {
			t.Errorf("a second time: %v", err)
		}
		if records, err := db.Nodes.StoreRecords(ctx); err != nil || len(records) != 1 || records[0].Store != "b" {
			t.Errorf("records: %+v, %v", records, err)
		}
		if rules, err := db.Keeping.RuleRecords(ctx); err != nil || len(rules) != 1 || rules[0].Store != "b" {
			t.Errorf("rules: %+v, %v", rules, err)
		}
		jobs, err := db.ImportTasks.DueCopies(ctx, registry.CopyQuery{RuleStores: []string{"a", "b"}})
		if err != nil || len(jobs) != 1 || jobs[0].Store != "b" {
			t.Errorf("jobs: %+v, %v", jobs, err)
		}
	})
}

func TestRecordsOfReplacedNodesAreRemoved(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db, ctx := openSyncedDB(t, Config{URL: url}), t.Context()
		record := func(node string, inZone bool) (nodes []string) {
			testkit.Must(t, db.Nodes.RecordStores(ctx, node, []registry.StoreRecord{{Store: "ceph", InZone: inZone}}))
			dbtest.ExecAll(t, db.pool, "UPDATE glimpse_zoned_stores SET recorded = 0")
			all, err := db.Nodes.StoreRecords(ctx)
			testkit.Must(t, err)
			for _, r := range all {
				nodes = append(nodes, r.Node)
			}
			return nodes
		}
		testkit.Must(t, db.Nodes.SaveHeartbeat(ctx, registry.NodeRow{ID: "centre", TTL: time.Hour}))
		record("former", true)
		if got := record("centre", false); !slices.Equal(got, []string{"former", "centre"}) {
			t.Errorf("while the site is away: %v", got)
		}
		if got := record("new", true); !slices.Equal(got, []string{"new", "centre"}) {
			t.Errorf("with a new node at the site: %v", got)
		}
	})
}

func TestStoresAndNodesKeepRecordsOfOthers(t *testing.T) {
	runWithVirtualClock(t, func(t *testing.T, db *DB) {
		ctx := t.Context()
		record := func(node, store, want string) {
			t.Helper()
			testkit.Must(t,
				db.Nodes.RecordStores(ctx, node, []registry.StoreRecord{{Store: store, InZone: true, Epoch: 1}}))
			all, err := db.Nodes.StoreRecords(ctx)
			var got []string
			for _, r := range all {
				got = append(got, r.Store+"/"+r.Node)
				if r.Live {
					t.Errorf("%s is live without a heartbeat", r.Node)
				}
			}
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("got %q, want %q: %v", got, want, err)
			}
		}
		record("1", "a", "a/1")
		time.Sleep(replacedRecordAge)
		record("2", "a", "a/2 a/1")
		time.Sleep(time.Second)
		record("2", "b", "a/1 b/2")
		long := strings.Repeat("x", 256)
		for _, r := range []registry.StoreRecord{{Store: long}, {Zone: long}, {NodeName: long}} {
			checkKind(t, db.Nodes.RecordStores(ctx, "2", []registry.StoreRecord{r}), image.Invalid)
		}
		sendBeat(t, db, "2")
		if workers, err := db.Nodes.StoreWorkers(ctx, "a"); err != nil || len(workers) > 0 {
			t.Errorf("the node of another store is a worker: %v, %v", workers, err)
		}
		updateImports(t, db.Registry, dbtest.CreateImage(t, db.Registry, imageInStores("i")).ID,
			func(x *registry.Imports) {
				x.Jobs = []*registry.CopyJob{{Store: "a", State: registry.CopyRequested}}
			})
		testkit.Must(t, db.Nodes.ForgetStore(ctx, "a"))
		dbtest.CheckRows(t, db.pool, listJobs, "i/a/requested")
	})
}
