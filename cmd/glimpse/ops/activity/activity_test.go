package activity

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster"
	"glimpse/proxy/reports/history"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/vfs/memfs"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// newCluster returns the nodes a and b with a history, and off without one. They know further nodes that can't answer.
func newCluster(t *testing.T) map[string]*Cluster {
	nodes := map[string]*Cluster{}
	for id, size := range map[string]settings.Size{"a": 1 << 20, "b": 1 << 20, "off": 0} {
		l := history.New(history.Config{
			Size: size, Age: 100 * 24 * time.Hour, FS: memfs.New(1 << 30), Dir: "/h", Log: slog.New(slog.DiscardHandler),
		})
		var running sync.WaitGroup
		running.Go(func() { l.Run(t.Context()) })
		t.Cleanup(running.Wait)
		nodes[id] = &Cluster{Self: id, History: l, Nodes: func() []Node {
			return []Node{{"a", "a", false}, {"b", "b", false}, {"off", "off", false}, {"old", "old", false}, {"dead", "dead", true}}
		}, Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
			if nodes[id] == nil {
				return nil, cluster.ErrUnsupported
			}
			return nodes[id].Answer(ctx, question)
		}}
	}
	return nodes
}

// begin returns the function that ends a transfer of 1,000 bytes, which waits all the time.
func begin(c *Cluster, kind, image string, cause meter.Cause) (end func()) {
	e := c.History.Begin(history.Transfer{Kind: kind, Image: image})
	wait := e.Meter().Begin(cause)
	return func() {
		wait.End()
		e.End(history.Result{Outcome: history.Complete, Bytes: 1000})
	}
}

func TestAnswersNameMissingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, id := range []string{"b", "a", "b"} {
			begin(nodes[id], history.Download, "x", meter.Client)()
			time.Sleep(time.Second)
		}
		got, err := nodes["a"].Search(t.Context(), history.Query{Limit: 2})
		testkit.Must(t, err)
		if len(got.Transfers) != 2 || got.Transfers[0].Node != "a" || got.Transfers[1].Node != "b" || !got.HasMore {
			t.Errorf("got %+v", got)
		}
		const want = "[{dead it does not run} {off its history is turned off} {old its version keeps no such history}]"
		for _, c := range []Coverage{got.Coverage, nodes["off"].Week(t.Context()).Coverage} {
			if fmt.Sprint(c.Missing) != want || len(c.Nodes) != 2 {
				t.Errorf("the coverage is %+v", c)
			}
		}
	})
}

func TestWaitForPeerThatWaitsForStoreCountsForStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		cold, fetch := begin(nodes["a"], history.Download, "cold", meter.Peer), begin(nodes["b"], history.Fetch, "cold", meter.Store)
		time.Sleep(time.Second)
		warm := begin(nodes["a"], history.Download, "warm", meter.Peer)
		time.Sleep(7 * time.Second)
		fetch()
		warm()
		time.Sleep(2 * time.Second)
		cold()
		got, err := nodes["a"].Search(t.Context(), history.Query{Limit: 10})
		testkit.Must(t, err)
		if waits := fmt.Sprint(got.Transfers[0].Waited, got.Transfers[1].Waited); waits != "map[peer:2 store:8] map[peer:7]" {
			t.Errorf("the waits are %s", waits)
		}
		time.Sleep(history.PeriodLength)
		end := begin(nodes["b"], history.Download, "warm", meter.Network)
		time.Sleep(time.Second)
		end()
		w := nodes["b"].Week(t.Context())
		if len(w.Busiest) != 2 || w.Busiest[0].Limit != "store" || w.Busiest[0].Sent != 2000 || w.Busiest[0].Fetched != 1000 || w.Busiest[1].Limit != "network" {
			t.Errorf("the busiest times are %+v", w.Busiest)
		}
	})
}

func TestWeekCountsOnlyDataOfStoresAsFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newCluster(t)["a"]
		fetch := node.History.Begin(history.Transfer{Kind: history.Fetch, Image: "x"})
		fetch.Meter().AddBytes(meter.FromPeer, 700)
		fetch.Meter().AddBytes(meter.FromStore, 300)
		fetch.End(history.Result{Outcome: history.Complete, IsPart: true})
		begin(node, history.Download, "x", meter.Client)()
		if w := node.Week(t.Context()); len(w.Busiest) != 1 || w.Busiest[0].Fetched != 300 {
			t.Errorf("the busiest times are %+v", w.Busiest)
		}
	})
}

func TestWaitForPreviousOwnerDoesNotCountForStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		endDownload := begin(nodes["a"], history.Download, "x", meter.Peer)
		fetch := nodes["b"].History.Begin(history.Transfer{Kind: history.Fetch, Image: "x"})
		wait := fetch.Meter().Begin(meter.Store)
		time.Sleep(8 * time.Second)
		wait.End()
		fetch.Meter().AddBytes(meter.FromPeer, 1000)
		fetch.End(history.Result{Outcome: history.Complete, IsPart: true})
		endDownload()
		got, err := nodes["a"].Search(t.Context(), history.Query{Limit: 10})
		testkit.Must(t, err)
		if waits := fmt.Sprint(got.Transfers[0].Waited); waits != "map[peer:8]" {
			t.Errorf("the waits are %s", waits)
		}
		if w := nodes["a"].Week(t.Context()); len(w.Busiest) != 1 || w.Busiest[0].Limit != "peer" {
			t.Errorf("the busiest times are %+v", w.Busiest)
		}
	})
}

type copies []registry.StoredCopy

func (copies) Get(context.Context, string) (image.Image, error) { return image.Image{}, nil }

func (copies) ImagesWithName(context.Context, string, bool) ([]sqlstore.NamedImage, error) {
	return nil, nil
}

func (all copies) StoredCopies(_ context.Context, after int64, _ int) ([]registry.StoredCopy, error) {
	return all[after:min(after+1, int64(len(all)))], nil
}

func (copies) StagedCopies(context.Context, int64, int) ([]registry.StoredCopy, error) {
	return nil, nil
}

func TestUsageJoinsSizesAndDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, began := newCluster(t), time.Now()
		var all copies
		add := func(id, owner, store string, size int64) {
			c := registry.StoredCopy{Owner: owner, Size: size, Created: time.Now()}
			c.ImageID, c.ID, c.Status = id, int64(len(all)+1), store
			all = append(all, c)
		}
		add("used", "p", "east", 10)
		add("used", "p", "west", 10)
		add("idle", "q", "east", 15)
		time.Sleep(2 * time.Hour)
		add("new", "q", "east", 1)
		begin(nodes["b"], history.Download, "USED", meter.Client)()
		a := nodes["a"]
		a.Database, a.StoreOf = all, func(l image.Location) string { return l.Status }
		a.Nodes = func() []Node { return []Node{{"a", "a", false}, {"b", "b", false}} }
		for _, c := range []struct {
			query UsageQuery
			want  string
		}{
			{
				UsageQuery{Limit: 2},
				"[{east 3 26 0 map[]} {west 1 10 0 map[]}] " +
					"[{p 1 20 0 map[east:10 west:10]} {q 2 16 0 map[east:16]}] used:true idle:false +1",
			},
			{UsageQuery{Limit: 9, Store: "west"}, "[{west 1 10 0 map[]}] [{p 1 10 0 map[west:10]}] used:true +0"},
			{
				UsageQuery{Limit: 9, Project: "q", Idle: time.Hour},
				"[{east 2 16 0 map[]}] [{q 2 16 0 map[east:16]}] idle:false +0",
			},
			{
				UsageQuery{Limit: 1, ByDownload: true},
				"[{east 3 26 0 map[]} {west 1 10 0 map[]}] " +
					"[{p 1 20 0 map[east:10 west:10]} {q 2 16 0 map[east:16]}] idle:false +2",
			},
		} {
			u, err := a.Usage(t.Context(), c.query)
			testkit.Must(t, err)
			got := fmt.Sprint(u.Stores, u.Projects)
			for _, m := range u.Images {
				got += fmt.Sprintf(" %s:%t", m.ID, m.LastDownload != nil)
			}
			if got += fmt.Sprintf(" +%d", u.MoreImages); got != c.want || !u.Since.Equal(began) {
				t.Errorf("%+v since %v:\ngot  %s\nwant %s", c.query, u.Since, got, c.want)
			}
		}
	})
}

func TestIdleImagesNeedAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t)["a"]
		a.Database = copies{}
		for _, other := range a.Nodes()[1:] {
			a.Nodes = func() []Node { return []Node{{"a", "a", false}, other} }
			_, err := a.Usage(t.Context(), UsageQuery{Limit: 1, Idle: time.Hour})
			if isNamed := strings.Contains(fmt.Sprint(err), "("+other.Name+": it"); isNamed == (other.Name == "b") {
				t.Errorf("with the node %s: %v", other.Name, err)
			}
			_, err = a.Usage(t.Context(), UsageQuery{Limit: 1})
			testkit.Must(t, err)
		}
	})
}

func TestSumsCoverAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, id := range []string{"a", "b", "b"} {
			begin(nodes[id], history.Download, "large", meter.Client)()
		}
		begin(nodes["a"], history.Upload, "small", meter.Client)()
		got, err := nodes["a"].Search(t.Context(), history.Query{SumBy: history.ByImage, Limit: 1})
		testkit.Must(t, err)
		text := fmt.Sprint(got.Sums, got.MoreSums, got.TotalBytes, len(got.Missing))
		if text != "[{large  {3 0 0 3000 {0 0 0 0}}}] 1 4000 3" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestRequestComesWithEventsOfItsTimeOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, when := range []string{"before", "during", "after"} {
			nodes["a"].History.Begin(history.Transfer{RequestID: when}).End(history.Result{Outcome: history.Failed})
			time.Sleep(time.Second)
			nodes["b"].History.AddEvent(history.Event{Kind: history.Started, Text: when})
			time.Sleep(2 * eventMargin)
		}
		got, err := nodes["a"].Search(t.Context(), history.Query{RequestID: "during"})
		if err != nil || len(got.Events) != 1 || got.Events[0].Text != "during" || got.Events[0].Node != "b" {
			t.Errorf("got %+v, %v", got.Events, err)
		}
	})
}

func TestOnlyDownloadAfterEvictionHasRefetchedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t)
		for _, again := range []int64{0, 1000} {
			download := nodes["a"].History.Begin(history.Transfer{Kind: history.Download, Image: "x"})
			fetch := nodes["b"].History.Begin(history.Transfer{Kind: history.Fetch, Image: "x"})
			download.Meter().AddBytes(meter.FromPeer, 1000)
			fetch.Meter().AddRefetched(again)
			time.Sleep(time.Second)
			fetch.End(history.Result{Outcome: history.Complete, Bytes: 1000, IsPart: true})
			download.End(history.Result{Outcome: history.Complete})
		}
		got, err := nodes["a"].Search(t.Context(), history.Query{Limit: 2})
		if err != nil || got.Transfers[0].Refetched != 0 || got.Transfers[1].Refetched != 1000 {
			t.Errorf("got %+v, %v", got.Transfers, err)
		}
	})
}
