package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"glimpse/bench/testenv"

	"golang.org/x/sys/unix"
)

// runCompression measures the processor time and the memory that compressed downloads need.
func runCompression(l *workload) error {
	l.describe(fmt.Sprintf("Stock glanceclients download raw disks from a node with compression. The newest client offers zstd, and "+
		"that of Debian 12 only gzip. The empty disk has %d MiB.", 4*l.size>>20))
	g := l.startNode("", "api.compress_downloads=[zstd, gzip]", "stores.main.cache=on")
	balancer := fmt.Sprint("127.0.0.1:", l.freePort())
	l.startHAProxy(nil, haproxyDefaults+fmt.Sprintf("listen glimpse\n  bind %s\n  server n1 127.0.0.1:%d\n", balancer, g.api))
	l.check(waitFor(l.ctx, "http://"+balancer+"/healthcheck"))

	one, hundred := l.compressedBytes(g, 1), l.compressedBytes(g, 100)
	l.reportValue("data that the node compresses for 100 clients, compared with 1 client", hundred/one, "", 1)

	empty := l.newImageFile(0)
	l.check(os.Truncate(empty, 4*l.size))
	id := l.uploadFile(g, empty)
	for _, c := range []struct {
		coding  string
		release *testenv.GlanceRelease
	}{{"zstd", testenv.NewestGlance}, {"gzip", testenv.InstalledGlance}} {
		l.reportValue("empty disk, "+c.coding+": memory of the client", l.clientMemory(g, c.release, g.url(""), id), "MiB", 150)
		l.reportValue("empty disk, "+c.coding+", through HAProxy: memory of the client",
			l.clientMemory(g, c.release, "http://"+balancer, id), "MiB", 150)
	}
	g.stop()
	l.compareFirstDownloads() // last, because new clients report the peak of this program's memory as their own
	return nil
}

// compareFirstDownloads measures a client that is the first one to get a cached image with zstd. Loopback is so fast that
// the node must not wait for the compression.
func (l *workload) compareFirstDownloads() {
	defer l.useTwoProcessors()()
	file := l.newRawDisk(3 * l.size)
	l.check(os.Truncate(file, l.size/2)) // only the part with data
	g := l.startNode("for the first download", "stores.main.cache=on")
	defer g.stop()
	id := l.uploadFile(g, file)
	with := func(codings, name, goal string) variant {
		var client *stockClients
		return variant{
			name: name + " over loopback, two processors", server: g, goal: goal,
			before: func() error {
				g.sets = []string{"stores.main.cache=on", "api.compress_downloads=" + codings}
				l.check(g.restartCold(l.ctx))
				client = l.startStockClients(testenv.NewestGlance, nil, g.url(""), id, 1)
				return download(l.ctx, g.file(id), l.size/2)
			},
			do: func() error { _, err := client.downloadAll(); return err },
		}
	}
	l.check(l.compareVariants("GiB", float64(l.size/2)/(1<<30), with("[]", "plain download", ""),
		with("[zstd]", "first compressed download", "wall 1.2"), with("[gzip]", "the same with gzip", "")))
}

// useTwoProcessors limits new processes to two processors, until the call of restore. The processes inherit the limit from the
// thread of the workload; see lowerClients.
func (l *workload) useTwoProcessors() (restore func()) {
	var all, two unix.CPUSet
	l.check(unix.SchedGetaffinity(0, &all))
	for cpu := 0; two.Count() < min(2, all.Count()); cpu++ {
		if all.IsSet(cpu) {
			two.Set(cpu)
		}
	}
	l.check(unix.SchedSetaffinity(0, &two))
	return func() { l.check(unix.SchedSetaffinity(0, &all)) }
}

// compressedBytes returns how much data the node compresses when clients download a new disk at the same time.
func (l *workload) compressedBytes(g *glimpse, clients int) float64 {
	all := l.startStockClients(testenv.NewestGlance, nil, g.url(""), l.uploadFile(g, l.newRawDisk(48<<20)), clients)
	return l.growthOf(g, "glimpse_compression_input_bytes_total", func() error {
		_, err := all.downloadAll()
		time.Sleep(3 * time.Second) // the node compresses after the downloads of fast clients
		return err
	})
}

// clientMemory returns the peak memory of a client in a compressed download, in MiB.
func (l *workload) clientMemory(g *glimpse, of *testenv.GlanceRelease, endpoint, id string) (mib float64) {
	l.growthOf(g, "glimpse_compression_saved_bytes_total", func() error {
		results, err := l.startStockClients(of, nil, endpoint, id, 1).download(0)
		if err != nil {
			return err
		}
		if mib = results[0].MiB; results[0].Error != "" {
			return errors.New(results[0].Error)
		}
		return nil
	})
	return mib
}

// growthOf calls f, and returns the increase of a counter of the node. The workload fails if the counter stays the same.
func (l *workload) growthOf(g *glimpse, metric string, f func() error) float64 {
	before, err := g.readMetric(l.ctx, metric)
	l.check(err)
	l.check(f())
	after, err := g.readMetric(l.ctx, metric)
	l.check(err)
	if after <= before {
		l.check(fmt.Errorf("%s has not grown", metric))
	}
	return after - before
}
