package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/bench/testenv"
)

const (
	sickMbit      = 400
	sickStoreRate = 8_000_000
	// sickLimit ends each wait. A download then counts as failed, and a time misses its goal.
	sickLimit = 75 * time.Second
	// storeBytesMetric counts what a node has read from the store for its cache.
	storeBytesMetric = `glimpse_origin_read_bytes_total{for="fill",store="main"}`
)

// sickCloud is a cluster whose last node can lose its store or its cache disk.
type sickCloud struct {
	*workload
	cloud  *balancedCloud
	stores []*testenv.FaultyFolder // the view of each node
	cache  *testenv.FaultyFolder

	first, later []sizedImage // each list begins with an image of two extents
	probes       []sizedImage // small images that show whether a node uses a part
}

type sizedImage struct {
	id   string
	size int64
}

// sickCase is a fault of the last node.
type sickCase struct {
	name   string
	folder *testenv.FaultyFolder
	fault  testenv.FolderFault
	status string // pattern for the problem
	use    string // this metric grows while the node uses the part
}

// runSick compares a cluster with a sick node and the same cluster without that node.
func runSick(l *workload) error {
	l.describe(fmt.Sprintf("One of 3 nodes loses its shared folder or its cache disk. Each node has a link of %d Mbit/s. Clients of both "+
		"healthy nodes download 25 cold images at once (168 MiB), and 25 others after the status has named the fault. The same downloads "+
		"with that node stopped are the baseline. At last, all nodes are healthy, and 30 clients fill their links with one image, which the "+
		"store sends at %d MB/s. Each case runs once, and each wait ends after %.0f s.", sickMbit, sickStoreRate/1_000_000, sickLimit.Seconds()))
	c := l.startSickCloud()
	l.restartWithout(c.cloud, 2, "cache")
	first, later := c.downloadAll(c.first, 2), c.downloadAll(c.later, 2)
	if failed := first.failed + later.failed; failed > 0 {
		return fmt.Errorf("%g downloads failed with a stopped node", failed)
	}
	l.reportValue("stopped node: first downloads", first.seconds, "s", noGoal)
	l.reportValue("stopped node: later downloads", later.seconds, "s", noGoal)
	for _, s := range []sickCase{
		{"silent store", c.stores[2], testenv.FolderFault{Silent: true}, "store main", storeBytesMetric},
		{"refusing store", c.stores[2], testenv.FolderFault{Errno: syscall.ESTALE}, "store main", storeBytesMetric},
		{"silent cache disk", c.cache, testenv.FolderFault{Silent: true}, `disk cache|cache\.disk`, `glimpse_cache_bytes{tier="disk"}`},
	} {
		c.measureFault(s, first.seconds, later.seconds)
	}
	c.measureHealthyLoad()
	return nil
}

func (l *workload) startSickCloud() *sickCloud {
	c := &sickCloud{workload: l, cloud: &balancedCloud{stormCluster: &stormCluster{}, lan: testenv.NewLAN(l, sickMbit)}}
	c.cloud.balancer = c.cloud.lan.AddMachine() // the settings of the nodes name it
	dsn, store, secrets := testenv.MariaDB(l), l.TempDir(), l.TempDir()
	l.run(l.binary, "cluster", "init", "--label", "bench", "--dir", secrets)
	c.cache = testenv.NewFaultyFolder(l, l.TempDir())
	for i := range 3 {
		c.stores = append(c.stores, testenv.NewFaultyFolder(l, store))
		l.addNode(c.cloud, dsn, store, secrets)
		g := c.cloud.nodes[i]
		g.sets = append(g.sets, fmt.Sprint("node.name=n", i+1), "api.direct_downloads=[]")
		g.folders = append(g.folders, c.stores[i])
	}
	last := c.cloud.nodes[2]
	last.sets = append(last.sets, "cache.disk.path="+filepath.Join(c.cache.Dir, "cache"))
	last.folders = append(last.folders, c.cache)

	l.restartWithout(c.cloud, 1)
	c.first = append(c.addImages(1, 72<<20), c.addImages(24, 4<<20)...)
	c.later = append(c.addImages(1, 72<<20), c.addImages(24, 4<<20)...)
	c.probes = c.addImages(int(sickLimit/time.Second), 64<<10)
	return c
}

func (c *sickCloud) addImages(count int, size int64) (all []sizedImage) {
	for range count {
		all = append(all, sizedImage{c.uploadFile(c.cloud.nodes[0], c.newImageFile(size)), size})
	}
	return all
}

func (c *sickCloud) restartCold() {
	c.cloud.nodes[2].stop()
	c.check(os.RemoveAll(filepath.Join(c.cache.Dir, "cache")))
	c.restartNodes(c.cloud)
}

// downloadAll downloads all images at once, through each of the first nodes.
func (c *sickCloud) downloadAll(images []sizedImage, nodes int) stormOutcome {
	ctx, cancel := context.WithTimeout(c.ctx, sickLimit)
	defer cancel()
	var clients sync.WaitGroup
	var failed atomic.Int64
	begin := time.Now()
	for _, image := range images {
		for _, m := range c.cloud.machines[:nodes] {
			from := fmt.Sprintf("http://%s:%d/v2/images/%s/file", m.IP, glimpsePort, image.id)
			clients.Go(func() {
				if c.cloud.lan.Do(func() error { return download(ctx, from, image.size) }) != nil {
					failed.Add(1)
				}
			})
		}
	}
	clients.Wait()
	return stormOutcome{seconds: time.Since(begin).Seconds(), failed: float64(failed.Load())}
}

// sickNodes returns the nodes whose problems match a pattern, as the first node sees them.
func (c *sickCloud) sickNodes(ctx context.Context, pattern string) (names []string, err error) {
	g := c.cloud.nodes[0]
	text, err := g.send(ctx, http.MethodGet, g.opsURL("/status.json"), nil)
	if err != nil {
		return nil, err
	}
	var status struct {
		Problems []struct {
			Nodes []string
			Text  string
		}
	}
	err = json.Unmarshal(text, &status)
	for _, p := range status.Problems {
		if regexp.MustCompile(pattern).MatchString(p.Text) {
			names = append(names, p.Nodes...)
		}
	}
	return names, err
}

// secondsUntil tries a condition once per second, at most for sickLimit.
func (c *sickCloud) secondsUntil(ok func(context.Context) bool) float64 {
	ctx, cancel := context.WithTimeout(c.ctx, sickLimit)
	defer cancel()
	begin := time.Now()
	_ = poll(ctx, time.Second, func() (bool, error) { return ctx.Err() == nil && ok(ctx), nil }) // the result shows a timeout
	return time.Since(begin).Seconds()
}

func (c *sickCloud) measureFault(s sickCase, firstBaseline, laterBaseline float64) {
	c.restartCold()
	s.folder.Set(s.fault)
	var first stormOutcome
	var clients sync.WaitGroup
	clients.Go(func() { first = c.downloadAll(c.first, 2) })
	named := c.secondsUntil(func(ctx context.Context) bool {
		names, _ := c.sickNodes(ctx, s.status) // a status that fails names nobody
		return slices.Contains(names, "n3")
	})
	clients.Wait()
	later := c.downloadAll(c.later, 2)
	s.folder.Heal()
	c.reportValue(s.name+": failed downloads", first.failed+later.failed, "", 0)
	c.reportValue(s.name+": first downloads, longer by", first.seconds-firstBaseline, "s", 15)
	c.reportValue(s.name+": later downloads, ratio", later.seconds/laterBaseline, "", 1.2)
	c.reportValue(s.name+": until the status names it", named, "s", 60)
	c.reportValue(s.name+": until it is used again", c.secondsUntilUsed(s), "s", 60)
}

// secondsUntilUsed counts only the use after the problem has left the status. Earlier bytes can belong to calls that hung.
func (c *sickCloud) secondsUntilUsed(s sickCase) float64 {
	var uses []float64
	return c.secondsUntil(func(ctx context.Context) bool {
		if names, err := c.sickNodes(ctx, s.status); err != nil || len(names) > 0 {
			return false
		}
		use, err := c.cloud.nodes[2].readMetric(c.ctx, s.use)
		c.check(err)
		c.downloadAll(c.probes[len(uses):][:1], 1)
		uses = append(uses, use)
		return use > uses[0]
	})
}

// measureHealthyLoad shows that the nodes don't take load for a fault.
func (c *sickCloud) measureHealthyLoad() {
	c.restartCold()
	var read int64
	for _, store := range c.stores {
		store.Set(testenv.FolderFault{ReadRate: sickStoreRate})
		read -= store.Counts().Read
	}
	done := make(chan stormOutcome, 1)
	go func() { done <- c.downloadAll(slices.Repeat(c.first[:1], 10), 3) }()
	var sick []string
	c.secondsUntil(func(context.Context) bool {
		names, err := c.sickNodes(c.ctx, "")
		c.check(err)
		sick = append(sick, names...)
		return len(done) > 0
	})
	c.reportValue("healthy load: failed downloads", (<-done).failed, "", 0)
	for _, store := range c.stores {
		read += store.Counts().Read
	}
	slices.Sort(sick)
	c.reportValue("healthy load: nodes that count as sick", float64(len(slices.Compact(sick))), "", 0)
	c.reportValue("healthy load: copies from the store", float64(read)/float64(c.first[0].size), "", 1)
}
