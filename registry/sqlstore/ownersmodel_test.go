package sqlstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// Nodes of this version and of 0.3.0 start, stop and fail at random, in an original and in a test cloud that gets dumps of it.
// The test cloud never deletes. The original always deletes, except after a crash that leaves no owner.
func TestRandomClouds(t *testing.T) { runRandomClouds(t, 4) }

// A claim marks all owners as stopped, and a node of 0.3.0 does not correct its row. Only its heartbeats show that it runs.
func TestCleanStopRecordsEndOfOldNodeAfterClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, testkit.Rand(t), new([]string), "original", true)
		c.start(true)
		c.start(false)
		_, err := c.db.Owners.Claim(t.Context())
		testkit.Must(t, err)
		c.settle()
		c.kill(c.nodes[0])
		time.Sleep(2 * time.Minute)
		c.settle()
		c.stop(c.nodes[1])
		next := c.open()
		testkit.Must(t, next.Owners.Join(t.Context(), "next"))
		if err := next.Owners.Attend(t.Context()); err != nil {
			t.Errorf("the node that replaces the cluster: %v", err)
		}
	})
}

// A single node of 0.3.0 does not remove the row in glimpse_nodes that its crash with a later version has left.
func TestCleanStopOfOldNodeCountsAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCloud(t, testkit.Rand(t), new([]string), "original", false)
		c.start(false)
		downgraded := &modelNode{id: c.nodes[0].id, db: c.open(), old: true}
		c.kill(c.nodes[0])
		c.joinOld(downgraded)
		c.stop(downgraded)
		next := c.open()
		testkit.Must(t, next.Owners.Join(t.Context(), "next"))
		if err := next.Owners.Attend(t.Context()); err != nil {
			t.Errorf("the node that replaces it: %v", err)
		}
	})
}

func runRandomClouds(t *testing.T, runs int) {
	r := testkit.Rand(t)
	for run := range runs {
		synctest.Test(t, func(t *testing.T) {
			var history []string
			defer func() {
				if t.Failed() {
					t.Logf("run %d:\n%s", run, strings.Join(history, "\n"))
				}
			}()
			original := newCloud(t, r, &history, "original", run%4 != 0)
			test := newCloud(t, r, &history, "test", run%3 != 0)
			original.start(false)
			dbtest.Upload(t, original.db.Registry, "image", "key")
			if run%2 == 0 {
				test.start(false) // on its empty database
			}
			test.load(original)
			for range 40 {
				original.change()
				original.checkOriginal()
				if test.change(); r.IntN(4) == 0 && len(original.running()) > 0 {
					test.load(original)
				}
				test.checkCopy(original)
			}
		})
	}
}

// modelCloud is a database with its nodes.
type modelCloud struct {
	t         *testing.T
	r         *rand.Rand
	history   *[]string
	name      string
	path      string
	db        *DB
	clustered bool
	nodes     []*modelNode
	isCopy    bool
	born      time.Time
	// crashed is the time of the last crash that no clean stop has made up for.
	crashed time.Time
}

type modelNode struct {
	id      string
	db      *DB // nil: the node does not run
	old     bool
	epoch   uint32
	deletes bool // at the last check. 0.3.0 remembers this
}

func newCloud(t *testing.T, r *rand.Rand, history *[]string, name string, clustered bool) *modelCloud {
	c := &modelCloud{t: t, r: r, history: history, name: name, clustered: clustered, path: filepath.Join(dbtest.MemoryDir(t), "db")}
	c.db, c.born = openSyncedDB(t, Config{URL: "sqlite:" + c.path}), time.Now()
	time.Sleep(2 * time.Second)
	_, err := c.db.Settings.InitSetting(t.Context(), "secret", name)
	testkit.Must(t, err)
	return c
}

// open connects another process to the database, which was born in virtual time.
func (c *modelCloud) open() *DB {
	db := openDB(c.t, c.db.config)
	db.birth = func(context.Context, engine.Querier) int64 { return c.born.UnixMicro() }
	return db
}

// note also lets time pass, as every step of a real node does.
func (c *modelCloud) note(format string, args ...any) {
	time.Sleep(time.Millisecond)
	*c.history = append(*c.history, fmt.Sprintf("%s (cluster: %v): ", c.name, c.clustered)+fmt.Sprintf(format, args...))
}

func (c *modelCloud) running() []*modelNode {
	all := slices.DeleteFunc(slices.Clone(c.nodes), func(n *modelNode) bool { return n.db == nil })
	c.r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (c *modelCloud) change() {
	all := c.running()
	switch event := c.r.IntN(10); {
	case len(all) == 0 || event < 3 && len(all) < 4:
		c.start(c.r.IntN(3) == 0)
	case event < 5:
		c.stop(all[0])
	case event < 7:
		c.stop(all...)
	case event == 7:
		c.kill(all[0])
	case event == 8:
		c.note("a command runs on another machine")
		db := c.open()
		testkit.Must(c.t, db.Owners.Visit(c.t.Context(), "command", true))
		if err := db.Owners.CheckMember(c.t.Context()); c.isCopy && err == nil {
			c.t.Fatal("a command deletes in the copy")
		}
	default:
		c.note("two minutes pass")
		time.Sleep(2 * time.Minute)
	}
}

// start starts a node with a new data folder, or with that of an earlier node.
func (c *modelCloud) start(old bool) {
	// 0.3.0 supports no second node without a cluster.
	if others := c.running(); !c.clustered && len(others) > 0 && (old || others[0].old) {
		return
	}
	n := &modelNode{id: fmt.Sprint(c.name, len(c.nodes))}
	if i := c.r.IntN(2*len(c.nodes) + 1); i < len(c.nodes) && c.nodes[i].db == nil {
		n = c.nodes[i]
	} else {
		c.nodes = append(c.nodes, n)
	}
	c.note("%s starts (0.3.0: %v)", n.id, old)
	n.db, n.old, n.deletes = c.open(), old, false
	n.epoch++
	if old {
		c.joinOld(n)
	} else {
		testkit.Must(c.t, n.db.Owners.Join(c.t.Context(), n.id))
	}
	c.work(n)
	if old && !slices.ContainsFunc(c.running(), func(n *modelNode) bool { return n.deletes }) {
		c.crashed = time.Now() // 0.3.0 does not recognize every clean stop
	}
}

func (c *modelCloud) report(n *modelNode, ttl time.Duration) {
	testkit.Must(c.t, n.db.Caches.ReportCachingNode(c.t.Context(), registry.CachingNode{ID: n.id, TTL: ttl, AnswersCalls: c.clustered}))
}

// work has the steps that a node repeats every few seconds.
func (c *modelCloud) work(n *modelNode) {
	time.Sleep(time.Millisecond)
	c.report(n, 90*time.Second)
	if c.clustered {
		testkit.Must(c.t, n.db.Nodes.SaveHeartbeat(c.t.Context(), registry.NodeRow{ID: n.id, Epoch: n.epoch, TTL: 20 * time.Second}))
	}
	if n.old {
		c.checkOld(n)
		return
	}
	err := n.db.Owners.Attend(c.t.Context())
	if n.deletes = err == nil; !errors.Is(err, registry.ErrPaused) {
		testkit.Must(c.t, err)
	}
}

func (c *modelCloud) settle() {
	for range 2 {
		for _, n := range c.running() {
			c.work(n)
		}
	}
}

// stop stops nodes together.
func (c *modelCloud) stop(nodes ...*modelNode) {
	for _, n := range nodes {
		c.note("%s stops", n.id)
		if c.clustered {
			testkit.Must(c.t, n.db.Nodes.RemoveNode(c.t.Context(), n.id, n.epoch))
		}
		c.report(n, 0)
	}
	for _, n := range nodes {
		time.Sleep(time.Millisecond)
		if n.old {
			c.leaveOld(n)
		} else {
			testkit.Must(c.t, n.db.Owners.Leave(c.t.Context()))
		}
		if !n.old && n.deletes && time.Since(c.crashed) > 90*time.Second {
			c.crashed = time.Time{}
		}
		n.db = nil
	}
}

func (c *modelCloud) kill(n *modelNode) {
	c.note("%s is killed", n.id)
	n.db, c.crashed = nil, time.Now()
}

// load replaces the tables by those of the original, in any order, while the nodes work.
func (c *modelCloud) load(original *modelCloud) {
	original.settle()
	tables := []string{"glimpse_members", "glimpse_nodes", "glimpse_caching_nodes", "glimpse_cache_counters", "glimpse_setting", "glimpse_uploads"}
	c.r.Shuffle(len(tables), func(i, j int) { tables[i], tables[j] = tables[j], tables[i] })
	c.note("a dump is loaded: %v", tables)
	for _, table := range tables {
		dbtest.ExecAll(c.t, c.db.pool, fmt.Sprintf("ATTACH '%s' AS dump; DELETE FROM main.%s; INSERT INTO main.%[2]s SELECT * FROM dump.%[2]s; DETACH dump",
			original.path, table))
		c.isCopy = c.isCopy || table == "glimpse_members"
		if table == "glimpse_setting" {
			c.born = time.Now()
		}
		if c.r.IntN(2) == 0 {
			c.settle()
			c.checkNobodyDeletes()
		}
	}
}

// checkNobodyDeletes returns false if a node of 0.3.0 has mistaken the copy for the original. The others then believe it.
func (c *modelCloud) checkNobodyDeletes() bool {
	all := c.running()
	if slices.ContainsFunc(all, func(n *modelNode) bool { return n.old && n.deletes }) {
		return false
	}
	for _, n := range all {
		if c.isCopy && n.deletes {
			c.t.Fatalf("%s deletes in the copy", n.id)
		}
	}
	return true
}

func (c *modelCloud) checkCopy(original *modelCloud) {
	if c.settle(); c.checkNobodyDeletes() {
		return
	}
	for _, n := range c.running() {
		c.kill(n)
	}
	if len(original.running()) == 0 {
		original.start(false)
		original.checkOriginal()
	}
	c.load(original)
}

func (c *modelCloud) checkOriginal() {
	isPaused := func(n *modelNode) bool { return !n.deletes }
	hasOwner := slices.ContainsFunc(c.running(), func(n *modelNode) bool { return n.deletes })
	if c.settle(); !slices.ContainsFunc(c.running(), isPaused) {
		return
	}
	if hasOwner || c.crashed.IsZero() {
		c.t.Fatal("the original has stopped deleting")
	}
	if reason, err := c.db.Owners.CheckOwners(c.t.Context()); err != nil ||
		!errors.Is(reason, registry.ErrCopiedDatabase) {
		c.t.Fatalf("the pause has the reason %v, %v", reason, err)
	}
	c.note("claim")
	_, err := c.open().Owners.Claim(c.t.Context())
	testkit.Must(c.t, err)
	if c.settle(); slices.ContainsFunc(c.running(), isPaused) {
		c.t.Fatal("the claim has not ended the pause")
	}
	if !slices.ContainsFunc(c.running(), func(n *modelNode) bool { return n.old }) {
		c.crashed = time.Time{}
	}
}

// The following methods have the statements of 0.3.0.

func (c *modelCloud) write(n *modelNode, fn func(w *writer)) {
	testkit.Must(c.t, n.db.write(c.t.Context(), "0.3.0", func(w *writer) error { fn(w); return nil }))
}

func (c *modelCloud) joinOld(n *modelNode) {
	c.write(n, func(w *writer) {
		now := w.owners().listTime()
		if w.Exec("UPDATE glimpse_members SET since = ? WHERE node = ?", now, n.id) > 0 {
			return
		}
		known := w.Value("SELECT EXISTS (SELECT 1 FROM glimpse_nodes WHERE id = ?1)"+
			" OR EXISTS (SELECT 1 FROM glimpse_uploads WHERE node = ?1)", n.id).Bool()
		others := w.Value("SELECT EXISTS (SELECT 1 FROM glimpse_nodes WHERE id <> ?1)"+
			" OR EXISTS (SELECT 1 FROM glimpse_members WHERE confirmed = 0 OR since > 0)"+
			" OR NOT EXISTS (SELECT 1 FROM glimpse_members) AND EXISTS (SELECT 1 FROM glimpse_uploads WHERE node <> ?1)", n.id).Bool()
		w.Exec("INSERT INTO glimpse_members (node, confirmed, since) VALUES (?, ?, ?)", n.id, known || !others, now)
	})
}

func (c *modelCloud) checkOld(n *modelNode) {
	if n.deletes {
		return
	}
	c.write(n, func(w *writer) {
		w.Exec("UPDATE glimpse_members SET confirmed = 1 WHERE node = ?1 AND EXISTS (SELECT 1 FROM glimpse_nodes n WHERE n.id <> ?1"+
			" AND n.beat > since AND n.id NOT IN (SELECT node FROM glimpse_members WHERE confirmed = 0))", n.id)
		n.deletes = w.Value("SELECT confirmed FROM glimpse_members WHERE node = ?", n.id).Bool()
	})
}

func (c *modelCloud) leaveOld(n *modelNode) {
	if c.checkOld(n); !n.deletes {
		return
	}
	c.write(n, func(w *writer) {
		w.Exec("DELETE FROM glimpse_members WHERE node <> ? AND node NOT IN (SELECT id FROM glimpse_nodes)", n.id)
		w.Exec("UPDATE glimpse_members SET confirmed = 1, since = CASE WHEN node = ? THEN 0 ELSE since END", n.id)
	})
}
