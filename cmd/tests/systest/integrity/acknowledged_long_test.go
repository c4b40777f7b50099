//go:build long

package integrity

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/google/go-cmp/cmp"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

var eventSeed = flag.Uint64("seed", 0, "seed of the events in TestNoAcknowledgedImageIsLost; 0: a random one")

// cleaners are the services that delete or replace data in the stores.
var cleaners = []string{"reaper", "scrubber", "sweeper", "purger", "store-auditor"}

// sharedCloud consists of a cluster of nodes and a Glance on the same database and the same stores.
type sharedCloud struct {
	*ledger
	r       *rand.Rand
	dsn     string
	db      *sql.DB
	link    *faulttest.Proxy // between the nodes and the database
	folders []string         // of the stores
	nodes   []*testenv.Node
	backup  string // file with an old backup
	hits    int    // kills during an upload
}

// Clients use images on all servers of a cloud. Meanwhile nodes are killed, the store disappears, leases expire, bytes
// rot while the database is away, old backups are loaded, all nodes are replaced, and other nodes work with a copy of the
// database. At the end, all servers return the exact data of each acknowledged image, and the deleted images have left
// nothing in the stores. In a second cloud, images travel between sites whose links are cut. GLIMPSE_SOAK is the shortest duration.
func TestNoAcknowledgedImageIsLost(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd", "mariadb-dump")
	t.Run("one site", func(t *testing.T) {
		t.Parallel()
		c := newSharedCloud(t)
		c.useDuring(map[string]func(){
			"kill": c.killNode, "store away": c.moveStore, "expired leases": c.expireLeases, "days pass": c.passDays, "purge": c.purge,
			"copy of the database": c.useCopy, "old backup": c.useOldBackup, "rot and outage": c.rotDuringOutage,
			"all stopped and replaced": c.replaceStopped, "all killed and replaced": c.replaceKilled,
			"test cloud": c.refreshTestCloud, "trial": c.useTrial,
		})
		c.deleteUnsure()
		c.checkEnd()
	})
	t.Run("three sites", func(t *testing.T) {
		t.Parallel()
		c := newCloudOfSites(t)
		c.useDuring(map[string]func(){
			"kill": c.killNode, "cut": c.cutSite, "kill during a cut": c.killDuringCut, "store away": c.moveStore,
			"expired leases": c.expireLeases, "days pass": c.passDays, "purge": c.purge,
		})
		c.waitUntilConnected()
		c.deleteUnsure()
		c.checkCopies()
		c.checkEnd()
	})
}

// useDuring lets clients use the cloud while random events happen.
func (c *sharedCloud) useDuring(events map[string]func()) {
	t := c.t
	length := 3 * time.Minute
	if v := os.Getenv("GLIMPSE_SOAK"); v != "" {
		var err error
		length, err = time.ParseDuration(v)
		testkit.Must(t, err)
	}
	seed := *eventSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("repeat the events with -seed %d", seed)
	c.r = rand.New(rand.NewPCG(seed, 0))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for i := range 4 {
		r := rand.New(rand.NewPCG(seed, uint64(i+1)))
		wg.Go(func() { c.useImages(ctx, r) })
	}
	services := rand.New(rand.NewPCG(seed, 99))
	wg.Go(func() { c.runCleaners(ctx, services) })

	counts, names := map[string]int{}, slices.Sorted(maps.Keys(events))
	begun := time.Now()
	isEnough := func() bool {
		return len(counts) >= len(events)/2 && c.uploads.Load() > 0 && c.copies.Load() > 0 && c.deletes.Load() > 0
	}
	// A slow machine needs more time for half of the events, and for each kind of request.
	for (time.Since(begun) < length || !isEnough() && time.Since(begun) < length+testenv.Limit) && !t.Failed() {
		nodetest.Pause(ctx, time.Duration(c.r.IntN(1500))*time.Millisecond)
		name := names[c.r.IntN(len(names))]
		t.Log(time.Now().Format(time.TimeOnly), name)
		events[name]()
		counts[name]++
	}
	cancel()
	wg.Wait()
	t.Logf("%d uploads, %d imports, %d copies, %d removed copies, %d deletes, %d downloads; %v; %d kills during an upload",
		c.uploads.Load(), c.imports.Load(), c.copies.Load(), c.removals.Load(), c.deletes.Load(), c.download.Load(), counts, c.hits)
	if !isEnough() {
		t.Error("too little happened to say anything")
	}
}

// checkEnd compares the servers and the stores with the ledger, before and after the deletion of all images.
func (c *sharedCloud) checkEnd() {
	c.cleanUp()
	c.checkAll()
	c.checkFiles()
	c.deleteAll()
	c.cleanUp()
	c.checkFiles()
}

func newSharedCloud(t *testing.T) *sharedCloud {
	t.Helper()
	c := &sharedCloud{dsn: testenv.MariaDB(t)}
	c.db = nodetest.OpenDatabase(t, c.dsn)
	testenv.GlanceDB(t, c.dsn)
	main := t.TempDir()
	g := testenv.Glance(t, c.dsn, main)
	c.folders = []string{main, g.Spare}
	var byLink, join string
	c.link, byLink = faulttest.ProxyURL(t, c.dsn)
	for i, more := range [][]string{{"api.delayed_delete=false"}, {"api.delayed_delete=true", "api.scrub_time=1s"}, {"api.delayed_delete=true", "api.scrub_time=1h"}} {
		sets := append(testenv.MemberSettings(t, fmt.Sprint("n", i+1), byLink, join, main), c.storeSettings()...)
		if i == 0 {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, append(sets, more...)...)
		n.Start()
		c.nodes = append(c.nodes, n)
	}
	nodetest.WaitForCluster(t, c.nodes...)
	c.ledger = newLedger(t, c.nodes[0].API, c.nodes[1].API, c.nodes[2].API, g.Addr)
	c.targets = []copyTarget{{c.nodes[0].API, "spare"}}
	return c
}

func (c *sharedCloud) storeSettings() []string {
	return []string{
		"stores.main.path=" + c.folders[0], "stores.main.shared=true", "stores.main.cache=on", "stores.spare.type=file", "stores.spare.path=" + c.folders[1],
		"stores.spare.shared=true", "cache.memory.size=64MiB", "audit.store_period=10s", "audit.store_rate=0",
	}
}

// waitForCleaners waits until the node has all services.
func waitForCleaners(t *testing.T, n *testenv.Node) {
	t.Helper()
	testkit.WaitUntil(t, "the services run", func() bool {
		_, body := nodetest.On(t, n.Ops).Text("GET", "/services", "")
		return !slices.ContainsFunc(cleaners, func(name string) bool { return !strings.Contains(body, fmt.Sprintf(`"name":%q`, name)) })
	})
}

// waitUntilFullyReady waits until the node has the database and all folders. A node that has missed a folder refuses
// requests for the store until its next check of the folders.
func (c *sharedCloud) waitUntilFullyReady(n *testenv.Node) {
	c.t.Helper()
	testkit.WaitUntil(c.t, "the node has the database and all folders", func() bool {
		return nodetest.IsFullyReady(c.t, n)
	})
}

// runCleaners runs the services far more often than the nodes do.
func (c *sharedCloud) runCleaners(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil {
		c.quiet.RLock()
		c.runCleaner(c.nodes[r.IntN(len(c.nodes))], cleaners[r.IntN(len(cleaners))])
		c.quiet.RUnlock()
		nodetest.Pause(ctx, 200*time.Millisecond)
	}
}

func (c *sharedCloud) runCleaner(n *testenv.Node, name string) (int, []byte) {
	return c.ask(c.t.Context(), "POST", "http://"+n.Ops+"/services", fmt.Appendf(nil, `{"do": "run", "name": %q}`, name), "application/json")
}

func (c *sharedCloud) killNode() {
	n := c.nodes[c.r.IntN(len(c.nodes))]
	if c.uploading.Load() > 0 {
		c.hits++
	}
	n.Kill()
	if c.r.IntN(2) == 0 {
		c.expireLeases() // the other nodes clean up while the node is away
	}
	n.Start()
}

// moveStore removes the folder of a store for a moment. Nobody uses the Glance meanwhile, because a
// Glance forgets files that it can't delete. The next event may begin before the nodes have found the folder again.
func (c *sharedCloud) moveStore() {
	c.glance.Lock()
	defer c.glance.Unlock()
	folder := c.folders[c.r.IntN(len(c.folders))]
	testkit.Must(c.t, os.Rename(folder, folder+".away"))
	for range 3 {
		c.runCleaner(c.nodes[c.r.IntN(len(c.nodes))], cleaners[c.r.IntN(len(cleaners))])
	}
	testkit.Must(c.t, os.Rename(folder+".away", folder))
}

// expireLeases ends the leases of all uploads and imports, also of running ones, as if their nodes had
// paused.
func (c *sharedCloud) expireLeases() {
	c.change(c.db, "UPDATE glimpse_tasks SET lease_until = 0", "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
}

// passDays makes objects look old that stay in their stores for some days.
func (c *sharedCloud) passDays() { c.change(c.db, daysPass) }

const daysPass = "UPDATE glimpse_kept_objects SET complete_since = LEAST(complete_since, 1), unused_since = LEAST(unused_since, 1)"

// change changes a database that nodes use. It repeats statements that end in a deadlock.
func (c *sharedCloud) change(db *sql.DB, statements ...string) {
	c.t.Helper()
	for _, s := range statements {
		testkit.WaitUntil(c.t, s, func() bool {
			_, err := db.ExecContext(c.t.Context(), s)
			if deadlock := new(mysql.MySQLError); errors.As(err, &deadlock) && deadlock.Number == 1213 {
				return false
			}
			testkit.Must(c.t, err)
			return true
		})
	}
}

func (c *sharedCloud) purge() {
	direct := []string{"--set", "registry.url=" + c.dsn} // the address in the node's settings may exist only at its site
	args := slices.Concat([]string{"db", "purge", "--age", "0s", "--images"}, c.nodes[0].Args(), direct)
	testenv.Run(c.t, nil, testenv.Binary(c.t), args...)
}

func queryTexts(t *testing.T, db *sql.DB, query string) (all []string) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	testkit.Must(t, err)
	defer rows.Close()
	for rows.Next() {
		var text string
		testkit.Must(t, rows.Scan(&text))
		all = append(all, text)
	}
	testkit.Must(t, rows.Err())
	return all
}

// useOldBackup loads an old backup by mistake. The nodes work with it until the newest one is loaded.
func (c *sharedCloud) useOldBackup() {
	file := filepath.Join(c.t.TempDir(), "backup")
	db := func(args ...string) {
		c.t.Helper()
		testenv.Run(c.t, nil, testenv.Binary(c.t), append(append([]string{"db"}, args...), c.nodes[0].Args()...)...)
	}
	old := c.backup
	c.backup = file
	if old == "" {
		db("backup", file)
		return
	}
	c.quiet.Lock()
	defer c.quiet.Unlock()
	db("backup", file)
	known := c.listStored()
	for _, load := range []string{old, file} {
		for _, n := range c.nodes {
			n.Stop()
		}
		for _, at := range c.listStored() {
			if !slices.Contains(known, at) { // only the old database knows this copy of an image
				testkit.Must(c.t, os.Remove(at))
			}
		}
		c.change(c.db, "UPDATE glimpse_caching_nodes SET expires = 0") // nodes that were killed and replaced count for 90 seconds
		db("restore", "--replace", load)
		db("claim")
		for _, n := range c.nodes {
			n.Start()
		}
		c.expireLeases()
		for _, n := range c.nodes {
			waitForCleaners(c.t, n)
			for _, name := range cleaners {
				c.runCleaner(n, name)
			}
		}
	}
}

// cleanUp runs the services until they have nothing to do, as if days had passed.
func (c *sharedCloud) cleanUp() {
	c.t.Helper()
	nodetest.WaitForCluster(c.t, c.nodes...)
	for _, n := range c.nodes {
		c.waitUntilFullyReady(n)
		waitForCleaners(c.t, n)
		// After a restore, some nodes delete nothing until they have seen the others.
		testkit.WaitUntil(c.t, "the node may delete data", func() bool { code, _ := c.runCleaner(n, "reaper"); return code == http.StatusOK })
	}
	for range 3 {
		for _, folder := range c.folders {
			parts, err := filepath.Glob(filepath.Join(folder, ".glimpse-upload-*"))
			testkit.Must(c.t, err)
			old := time.Now().Add(-48 * time.Hour)
			for _, part := range parts {
				testkit.Must(c.t, os.Chtimes(part, old, old))
			}
		}
		c.expireLeases()
		c.passDays()
		c.change(c.db, "UPDATE images SET deleted_at = '2020-01-01 00:00:00' WHERE status = 'pending_delete'")
		for _, n := range c.nodes {
			for _, name := range cleaners {
				c.completeCleaner(n, name)
			}
		}
	}
}

// heldLease matches the refusals of a service that runs on one node at a time. A killed node keeps the lease for a minute.
var heldLease = regexp.MustCompile(`runs the service now|another node runs it`)

// completeCleaner runs a service as soon as no other node runs it. The run must succeed.
func (c *sharedCloud) completeCleaner(n *testenv.Node, name string) {
	c.t.Helper()
	testkit.WaitUntil(c.t, "no other node runs the "+name, func() bool {
		code, body := c.runCleaner(n, name)
		if code == http.StatusConflict && heldLease.Match(body) {
			return false
		}
		if code != http.StatusOK {
			c.t.Errorf("%s on %s: %d %s", name, n.API, code, body)
		}
		return true
	})
}

// listStored returns the files in all stores.
func (c *sharedCloud) listStored() (all []string) {
	c.t.Helper()
	for _, folder := range c.folders {
		all = append(all, nodetest.FilesIn(folder)(c.t)...)
	}
	return all
}

// checkFiles compares the stores with the locations in the database.
func (c *sharedCloud) checkFiles() {
	c.t.Helper()
	want := queryTexts(c.t, c.db, "SELECT SUBSTR(value, 8) FROM image_locations WHERE deleted = 0") // without file://
	got := c.listStored()
	slices.Sort(want)
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		c.t.Errorf("files that images use, and files in the stores:\n%s", diff)
	}
}
