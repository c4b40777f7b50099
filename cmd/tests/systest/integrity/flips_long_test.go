//go:build long

package integrity

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// Single bits flip in the data and the trailers of cache files, while the node runs, while
// it is stopped and after it was killed. Reads detect all damaged chunks. No damaged data
// reaches a client, and data from the store replaces it.
func TestFlippedBitsInCacheAreRepaired(t *testing.T) {
	seed := testkit.Seed(t)
	f := &flippedCache{T: t, files: map[string]string{}, r: rand.New(rand.NewPCG(seed, 0))}
	f.n = testenv.Glimpse(t, "stores.main.cache=on", "cache.memory.size=32MiB")
	f.a = nodetest.On(t, f.n.API)
	for name, size := range map[string]int64{"one": 64 << 20, "other": 40<<20 + 123} {
		file := filepath.Join(t.TempDir(), name)
		nodetest.WriteRandom(t, file, size)
		if name == "one" { // some chunks contain only zeros
			testkit.Must(t, zero(file, 8<<20, 16<<20))
		}
		id := f.a.Create(name, "raw")
		f.a.Upload(id, file)
		f.files[id] = file
	}
	f.readAll()
	f.restart(f.n.Stop) // chunks without space during the upload are stored by this read
	f.readAll()

	total := 0
	for round := range nodetest.Repetitions(44, 200) {
		end := f.n.Stop
		var bad int
		switch round % 3 {
		case 0:
			bad = f.flipBits()
			f.readAll() // reads chunks that are not in memory
		case 1:
			f.end(f.n.Stop)
			bad = f.flipBits()
			f.n.Start()
			end = f.n.Kill
			f.readAll()
		case 2:
			f.end(f.n.Kill)
			bad = f.flipBits()
			f.n.Start()
			f.readAll()
		}
		total += bad
		f.restart(end)
		f.readAll()
		if got := f.found + f.failures(); got != total {
			t.Fatalf("seed %d, round %d: %d of %d flips were found", seed, round, got, total)
		}
	}
	f.restart(f.n.Stop)
	f.readAll()
	if n := f.failures(); n != 0 {
		t.Errorf("seed %d: %d chunks on disk were not repaired", seed, n)
	}
	t.Logf("%d flips, all found and repaired", total)
	if total < 1000 {
		t.Errorf("%d flips are too few to say anything", total)
	}
}

// Bits flip in all caches of one zone while its nodes are stopped. Reads detect all damaged
// chunks and repair them from the other zone, without a read from the store. The store is
// read only if a chunk is damaged in both zones, or if a node answers a peer query too late.
func TestFlippedBitsAreRepairedFromOtherZone(t *testing.T) {
	seed := testkit.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	web := testenv.Nginx(t, "")
	dsn := testenv.MariaDB(t)
	db := nodetest.OpenDatabase(t, dsn)
	nodes := startTwoZones(t, dsn,
		append([]string{"stores.web.cache=on", "cache.memory.size=64MiB"}, nodetest.WebStore...)...)
	zones := [][]*testenv.Node{nodes[:2], nodes[2:]}
	w := nodetest.CreateWebImage(t, nodes[0], web, 200<<20+4321)
	const chunks = 51
	// The size of the caches would hide a missing last chunk, which is smaller than the trailers of the other chunks.
	kept := func(zone int) bool {
		indexes := map[string]bool{}
		for _, n := range zones[zone] {
			files, err := filepath.Glob(filepath.Join(n.Dir, "cache", "*", "*", "*"))
			testkit.Must(t, err)
			for _, file := range files {
				if name := filepath.Base(file); chunkFile.MatchString(name) {
					indexes[name[:8]] = true
				}
			}
		}
		return len(indexes) == chunks
	}
	// read downloads the image through every node. Each node reads its own copies, so all
	// copies are checked.
	read := func(zone int) {
		t.Helper()
		testkit.WaitUntil(t, "all chunks are on the disks of the zone", func() bool { // a chunk without space in the cache may be stored by the next read
			for _, n := range zones[zone] {
				if err := w.Fetch(n); err != nil {
					t.Errorf("seed %d: zone %d: %v", seed, zone, err)
				}
			}
			const patience = time.Second
			for end := time.Now().Add(patience); !kept(zone) && time.Now().Before(end); {
				time.Sleep(20 * time.Millisecond)
			}
			return kept(zone)
		})
	}
	failures := func(zone int) (sum int) {
		for _, n := range zones[zone] {
			sum += int(nodetest.ReadMetric(t, n, diskFailures))
		}
		return sum
	}
	lateQueries := func(some []*testenv.Node) (sum float64) {
		for _, n := range some {
			sum += nodetest.ReadMetric(t, n, "glimpse_peer_incomplete_queries_total")
		}
		return sum
	}
	// damage flips a bit in each chunk file of some zones and starts their nodes again.
	damage := func(some ...int) (flips int) {
		t.Helper()
		for _, zone := range some {
			for _, n := range zones[zone] {
				if r.IntN(2) == 0 {
					n.Stop()
				} else {
					n.Kill()
				}
			}
		}
		for _, zone := range some {
			for _, n := range zones[zone] {
				for _, file := range listChunkFiles(t, n) {
					info, err := os.Stat(file)
					testkit.Must(t, err)
					at := r.Int64N(info.Size())
					switch r.IntN(3) {
					case 0: // the trailer
						at = info.Size() - 1 - r.Int64N(200)
					case 1: // the node offers this copy to others, and then sends nothing
						at = r.Int64N(200)
					}
					testkit.Must(t, faulttest.FlipBit(file, at, 1<<r.IntN(8)))
					flips++
				}
				n.Start()
			}
		}
		nodetest.WaitForCluster(t, nodes...)
		return flips
	}
	// After the image has been hashed, it has a new key and other owners. The caches start
	// empty.
	read(0)
	read(1)
	testkit.WaitUntil(t, "the image is hashed", func() (is bool) {
		testkit.Must(t, db.QueryRow("SELECT COUNT(*) > 0 FROM glimpse_content").Scan(&is))
		return is
	})
	for _, n := range nodes {
		n.Stop()
		testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
		n.Start()
	}
	nodetest.WaitForCluster(t, nodes...)
	once := w.BytesServed()
	read(0)
	read(1)
	if got := w.BytesServed() - once; got > 1.01 {
		t.Errorf("the origin sent %.4f copies at first", got)
	}
	total := 0
	for round := 0; round < 2 || total < nodetest.Repetitions(90, 1000); round++ {
		if round == 100 {
			t.Fatalf("%d flips in rounds without a late query are too few to say anything", total)
		}
		zone := round % 2
		before, late := w.BytesServed(), lateQueries(zones[1-zone]) // the damaged nodes begin with 0
		n := damage(zone)
		read(zone)
		if found := failures(zone); found != n {
			t.Errorf("seed %d, round %d: %d of %d flips were found", seed, round, found, n)
		}
		if lateQueries(nodes) > late { // on a busy machine
			continue
		}
		if got := w.BytesServed() - before; got != 0 {
			t.Errorf("seed %d, round %d: the origin sent %.0f bytes, although the other zone had the data", seed, round, got*float64(len(w.Data)))
		}
		total += n
	}
	t.Logf("%d flips in one zone at a time were all found, and repaired from the other", total)
	before := w.BytesServed()
	// Both zones are damaged.
	n := damage(0, 1)
	read(0)
	read(1)
	if found := failures(0) + failures(1); found != n {
		t.Errorf("seed %d: %d of %d flips in both zones were found", seed, found, n)
	}
	got := w.BytesServed() - before
	t.Logf("%d flips in both, all found: the origin sent %.4f copies", n, got)
	if got == 0 || got > 1.01 { // data before the damaged block still comes from the other zone
		t.Errorf("seed %d: the origin sent %.4f copies of the data that was damaged in all zones", seed, got)
	}
	for _, n := range nodes { // the memory must not hide the files
		n.Stop()
		n.Start()
	}
	nodetest.WaitForCluster(t, nodes...)
	read(0)
	read(1)
	for i, n := range nodes {
		if found := nodetest.ReadMetric(t, n, diskFailures); found != 0 {
			t.Errorf("seed %d: node %d has not repaired %v chunks", seed, i, found)
		}
	}
}
