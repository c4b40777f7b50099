package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"glimpse/bench/testenv"
)

const limitedClients = 32

// runLimited measures downloads from an image store that is limited to 100 MB/s. Concurrent
// downloads of a cold image should take as long as a single one, start after one chunk, and read
// the store only once. The first byte counts when it arrives at the kernel: on two cores, the
// clients themselves read it up to 100 ms later. A separate run with strace counts the data from
// the store, because strace slows down the node.
func runLimited(l *workload) error {
	l.describe("32 clients download an image that is not cached, from a store that is limited to 100 MB/s. The store should send the image once, and nobody should wait longer than a single client.")
	l.explainMisses("The node fetches 8 chunks ahead in 4 streams, which share the rate of the store and end together. A timeline shows that " +
		"the node then sends these 32 MiB to all clients at once, with both cores. After the last fetch, this adds up to 1 GiB of " +
		"sending to the time of the store.")
	l.size /= 2
	image := l.newImageFile(l.size)
	g := l.startNode("", "stores.main.cache=on", "stores.main.rate_limit=100000000", "cache.disk.size=8GiB")
	id := l.uploadFile(g, image)
	var ratio, p99, after []float64
	for range max(1, l.rounds/2) {
		l.check(g.restartCold(l.ctx))
		one, err := fetchBody(l.ctx, g.file(id), "", http.StatusOK, l.size)
		l.check(err)
		l.check(g.restartCold(l.ctx))
		first, end, late := l.limitedStorm(g.file(id), one.last/2)
		l.printLine(fmt.Sprintf("one client: first byte %.1f ms, last %.2f s; %d clients: first byte p50 %.1f ms, p99 %.1f ms, last %.2f s; client that started later: %+.2f s",
			one.first.Seconds()*1e3, one.last.Seconds(), limitedClients, median(first)*1e3, percentile(first, 0.99)*1e3, end, late-end))
		ratio, p99, after = append(ratio, end/one.last.Seconds()), append(p99, percentile(first, 0.99)*1e3), append(after, late-end)
	}
	l.reportValue("last byte, compared with a single client", median(ratio), "", 1.05)
	l.reportValue("first byte, p99", median(p99), "ms", 200) // the first 4 chunks need 168 ms
	l.reportValue("last byte of a client that started later, after the others", median(after), "s", noGoal)

	l.check(g.restartCold(l.ctx))
	tr := testenv.Strace(l, g.cmd.Process.Pid, testenv.Reads)
	l.limitedStorm(g.file(id), 0)
	read := tr.BytesRead(filepath.Join(g.dir, "images"))
	l.reportValue("data from the store, compared with the size of the image", float64(read)/float64(l.size), "", 1)
	return nil
}

// limitedStorm returns the time of the first byte for each client, the time of the last byte
// of all clients, and the time of the last byte of a client that starts later. All times are
// in seconds.
func (l *workload) limitedStorm(from string, join time.Duration) (first []float64, end, late float64) {
	start := time.Now()
	all := make([]bodyTimes, limitedClients)
	errs := make([]error, limitedClients+1)
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range all {
		r, err := sendRequest(l.ctx, from, "") // here, because the other goroutines have a low priority
		l.check(err)
		wg.Go(func() { all[i], errs[i] = r.receive(http.StatusOK, l.size) })
	}
	wg.Go(func() {
		select {
		case <-time.After(join):
		case <-l.ctx.Done():
		}
		_, errs[limitedClients] = fetchBody(l.ctx, from, "", http.StatusOK, l.size)
		late = time.Since(start).Seconds()
	})
	wg.Wait()
	l.check(errors.Join(errs...))
	for _, t := range all {
		first = append(first, t.first.Seconds())
		end = max(end, t.last.Seconds())
	}
	return first, end, late
}

// addSparseImage adds an image with a sparse file to the store and the database of a node,
// as Glance would do. An upload of this size would take minutes.
func (l *workload) addSparseImage(g *glimpse, size int64) (id string) {
	g.stop()
	file := filepath.Join(g.dir, "images", "sparse")
	f, err := os.Create(file)
	l.check(err)
	l.check(errors.Join(f.Truncate(size), f.Close()))
	id = l.addImage(g, size, "main", "file://"+file)
	l.check(g.restart(l.ctx))
	return id
}

// addImage adds an image to the database of a node that is not running.
func (l *workload) addImage(g *glimpse, size int64, store, location string) (id string) {
	db := l.openRegistry(g)
	defer db.Close()
	id = "5f2e4a8c-0000-4000-8000-000000000000"
	l.check(db.insert(l.ctx, id, "bench", "admin", "public", size))
	l.check(db.insertLocation(l.ctx, id, store, location))
	return id
}
