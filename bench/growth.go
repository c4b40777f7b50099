package main

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"glimpse/bench/testenv"

	"golang.org/x/sync/errgroup"
)

// runRows measures how the work of the database grows with the number of images.
func runRows(l *workload) error {
	const few, many = 1000, 4000
	l.describe("Commands and periodic services run on MariaDB with 1,000 images, and with 4,000. Each database also has twice as " +
		"many deleted images. No image needs a copy, a conversion or an audit. Linear work reads 4 times the rows.")
	small := map[string]int{}
	for _, c := range testenv.CountRows(l, l.binary, few) {
		small[c.Name] = c.Rows
	}
	steepest := 0.0
	for _, c := range testenv.CountRows(l, l.binary, many) {
		l.printLine(fmt.Sprintf("%-40s %7d %7d rows", c.Name, small[c.Name], c.Rows))
		if c.Rows > few { // fewer rows describe nodes and settings
			steepest = max(steepest, float64(c.Rows)/float64(max(small[c.Name], 1)))
		}
		switch c.Name {
		case "store list":
			l.reportValue("store list", float64(c.Rows)/many, "rows per image", 10)
		case "service store-auditor":
			l.reportValue("audit with nothing due", float64(c.Rows), "rows", 100)
		}
	}
	l.reportValue("steepest growth of a command or service", steepest, "times the rows", 6)
	return nil
}

// runLargeCache measures an idle node with a large disk cache, beside one with an empty cache.
func runLargeCache(l *workload) error {
	const (
		objects, chunks = 4000, 250
		idle            = 31 * time.Second // includes one report of the cache
	)
	l.describe("Two nodes are idle. One has an empty disk cache, and the other one a million chunks: 4,000 images, or 4 TB. " +
		"Empty files stand for the chunks, so the audit of the cache is off.")
	sets := []string{"cache.disk.size=5TiB", "cache.disk.min_free=0%", "audit.cache_period=0s"}
	empty, full := l.startNode("", sets...), l.newNode(sets...)
	var writers errgroup.Group
	writers.SetLimit(runtime.NumCPU())
	for n := range objects {
		writers.Go(func() error { return writeCachedObject(filepath.Join(full.dir, "cache"), n, chunks) })
	}
	l.check(writers.Wait())
	begin := time.Now()
	l.check(full.restart(l.ctx))
	l.reportValue("start with a million chunks", time.Since(begin).Seconds(), "s", noGoal)
	l.wait(4 * time.Second) // the first runs of the services

	var ofEmpty measurement
	ofFull, err := measureServer(full, func() (err error) {
		ofEmpty, err = measureServer(empty, func() error { l.wait(idle); return nil })
		return err
	})
	l.check(err)
	emptyRate := 1e3 * ofEmpty.cpu / ofEmpty.wall
	l.reportValue("CPU time with an empty cache", emptyRate, "ms/s", noGoal)
	l.reportValue("CPU time with a million chunks", 1e3*ofFull.cpu/ofFull.wall, "ms/s", emptyRate+2)
	rss, err := full.rss()
	l.check(err)
	l.reportValue("memory of the node with a million chunks", float64(rss)/(1<<20), "MiB", noGoal)
	cached, err := full.readMetric(l.ctx, `glimpse_cache_bytes{tier="disk"}`)
	l.check(err)
	if cached < objects*chunks<<22 {
		return fmt.Errorf("the node has found only %g bytes in its cache", cached)
	}
	l.reportValue("live memory for a million chunks", (l.liveMemory(full)-l.liveMemory(empty))/(1<<20), "MiB", 200)
	full.kill() // a clean stop would wait until the disk has all files
	full.process = nil
	return nil
}

// liveMemory returns the bytes in the heap of a node after a garbage collection.
func (l *workload) liveMemory(g *glimpse) float64 {
	l.check(getOK(l.ctx, http.DefaultClient, g.opsURL("/debug/pprof/heap?gc=1")))
	bytes, err := g.readMetric(l.ctx, "go_memstats_heap_alloc_bytes")
	l.check(err)
	return bytes
}

// writeCachedObject writes the folder of an object in the format of package disk. Its chunks are links to one empty file: a node
// reads only their names until a client needs them.
func writeCachedObject(cache string, n, chunks int) error {
	size := chunks << 22
	key := fmt.Sprintf("c:sha512:%0128x:%d", n, size)
	name := fmt.Sprintf("%x", sha256.Sum256([]byte(key)))
	dir := filepath.Join(cache, name[:2], name)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	text := fmt.Appendf(nil, "glimpse object 1\n%q\n%d\n\"v\"\n\"00000000-0000-4000-8000-%012d/1\"\n", key, size, n)
	text = fmt.Appendf(text, "%08x\n", crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(filepath.Join(dir, "object"), text, 0o600); err != nil {
		return err
	}
	file := func(i int) string { return filepath.Join(dir, fmt.Sprintf("%08x-00400000-%08x", i, i+1)) }
	err := os.WriteFile(file(0), nil, 0o600)
	for i := 1; i < chunks && err == nil; i++ {
		err = os.Link(file(0), file(i))
	}
	return err
}
