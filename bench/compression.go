package main

import (
	"errors"
	"fmt"
	"os"

	"glimpse/bench/testenv"
)

// runCompression measures what compressed downloads cost a node and its clients.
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
	return nil
}

// compressedBytes returns how much data the node compresses when clients download a new disk at the same time.
func (l *workload) compressedBytes(g *glimpse, clients int) float64 {
	all := l.startStockClients(testenv.NewestGlance, nil, g.url(""), l.uploadFile(g, l.newRawDisk(48<<20)), clients)
	return l.growthOf(g, "glimpse_compression_input_bytes_total", func() error {
		_, err := all.downloadAll()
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

// growthOf returns what f adds to a counter of the node. The counter must grow.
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
