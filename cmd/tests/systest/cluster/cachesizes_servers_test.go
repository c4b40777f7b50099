//go:build servers

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A rule brings a new image into the cache of another zone. Then the cache of that zone's node
// shrinks while clients read the image.
func TestCachesOfChosenZonesGetImageAndShrinkUnderLoad(t *testing.T) {
	t.Parallel()
	dsn, store, dir := testenv.MariaDB(t), t.TempDir(), t.TempDir()
	smallExtents(t, testenv.Binary(t), dsn) // without the rule, each zone would keep about half of the image
	const rule = "cache.warm=[{tag: golden, zones: [west]}]"
	first := testenv.MemberSettings(t, "east1", dsn, "", store)
	east := testenv.Glimpse(t, append(first, rule, "node.zone=east")...)

	config := filepath.Join(dir, "glimpse.yaml")
	setSizes := func(memory, disk string) {
		testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "cache: {memory: {size: %s}, disk: {size: %s, high_mark: 90%%, low_mark: 80%%}}\n", memory, disk), 0o600))
	}
	setSizes("128MiB", "1GiB")
	west := testenv.GlimpseFromFile(t, config, append(testenv.MemberSettings(t, "west1", dsn, strings.TrimPrefix(first[1], "listen.gossip="), store), rule, "node.zone=west")...)
	nodetest.WaitForCluster(t, east, west)

	const size = 40 << 20
	a, file := nodetest.On(t, east.API), filepath.Join(dir, "image")
	nodetest.WriteRandom(t, file, size)
	id := a.Create("x", "raw")
	a.Upload(id, file)
	if code, body := a.Text("PUT", "/v2/images/"+id+"/tags/golden", ""); code != 204 {
		t.Fatal(code, body)
	}
	onDisk := func() float64 { return nodetest.ReadMetric(t, west, `glimpse_cache_bytes{tier="disk"}`) }
	testkit.WaitUntil(t, "the whole image in the zone west", func() bool { return onDisk() >= size })

	var stop atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop.Store(true)
	for range 3 {
		clients.Go(func() {
			for !stop.Load() {
				nodetest.On(t, west.API).CheckDownload(id, file)
			}
		})
	}
	setSizes("32MiB", "20MiB")
	west.Signal(syscall.SIGHUP)
	testkit.WaitUntil(t, "smaller caches", func() bool {
		return nodetest.ReadMetric(t, west, `glimpse_cache_buffers{state="all"}`) == 8 && onDisk() <= 20<<20
	})
	setSizes("128MiB", "1GiB")
	west.Signal(syscall.SIGHUP)
	testkit.WaitUntil(t, "the whole image again", func() bool {
		return nodetest.ReadMetric(t, west, `glimpse_cache_buffers{state="all"}`) == 32 && onDisk() >= size
	})
}
