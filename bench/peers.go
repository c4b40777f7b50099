package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// stormClients is the number of clients, and the number of nodes in the largest cluster.
const stormClients = 5

// runPeers measures cold storms in clusters of 1, 2 and 5 nodes: clients download an image at the same
// time, and no node has cached it. The number of clients is always the same, so the
// differences are the cost of the transfers between nodes. Two nginx servers, of which one
// caches from the other, are the comparison for two nodes.
func runPeers(l *workload) error {
	l.describe("Clients download an image that no node has cached, from clusters of 1, 2 and 5 nodes. The CPU time is that of all nodes.")
	l.explainMisses("CPU time: each node receives the image and verifies it. In a profile of 2 nodes, a quarter of the time is for the digests, " +
		"a quarter for sending, and a sixth for reading the file. The nodes share the processor here: while both work, each needs " +
		"about 1.4 times as long for the same digests as a single node.")
	size := l.size / 8
	// The first image fills the memory of the nodes: the first use of memory is slow, and depends
	// on the machine.
	memory := max(2*size, 64<<20)
	images := []string{l.newImageFile(memory)}
	for range l.rounds {
		images = append(images, l.newImageFile(size))
	}
	var clusters []*stormCluster
	var all []variant
	for _, n := range []int{1, 2, stormClients} {
		c, err := l.startStormCluster(n, memory, images)
		l.check(err)
		l.check(l.stormFrom(c.nextImage(), memory))
		c.readBefore, err = c.originBytes(l.ctx)
		l.check(err)
		clusters = append(clusters, c)
		name, goal := fmt.Sprint(n, " nodes"), fmt.Sprintf("cpu %.1f", peersGoal(n))
		if n == 1 {
			name, goal = "1 node", ""
		}
		all = append(all, variant{name: name, goal: goal, server: c, do: func() error { return l.stormFrom(c.nextImage(), size) }})
	}
	inner := l.nginx(images[1], "")
	outer := l.nginxBefore(inner.cached)
	all = append(all, variant{
		name: "2 nginx", server: servers{inner, outer},
		before: func() error { return errors.Join(inner.purge(), outer.purge()) },
		do:     func() error { return l.stormFrom([]string{inner.cached, outer.cached}, size) },
	})
	l.check(l.compareVariants("GiB", stormClients*float64(size)/(1<<30), all...))
	for i, c := range clusters {
		read, err := c.originBytes(l.ctx)
		l.check(err)
		l.reportValue(all[i].name+": data from the store", (read-c.readBefore)/float64(size*int64(l.rounds)), "x", 1.01)
	}
	return nil
}

// peersGoal returns the goal for the CPU time of n nodes, as a ratio to one node. Each further node
// must receive the image once. To send, receive and verify it over loopback takes about 0.6 of
// the time in which one node reads it and sends it to all clients.
func peersGoal(n int) float64 { return 1 + 0.6*float64(n-1) }

// servers are several servers that are measured together.
type servers []server

func (s servers) pids() (all []int, err error) {
	for _, one := range s {
		pids, err := one.pids()
		if err != nil {
			return nil, err
		}
		all = append(all, pids...)
	}
	return all, nil
}

// stormCluster is a cluster with images that no node has cached. Each storm uses another image.
type stormCluster struct {
	servers
	nodes      []*glimpse
	urls       []string // of the nodes
	ids        []string
	readBefore float64 // bytes from the store before the measured storms
}

// startStormCluster starts a cluster of n nodes. It uploads the images before, because an upload fills the
// cache.
func (l *workload) startStormCluster(n int, memory int64, images []string, more ...string) (*stormCluster, error) {
	c := &stormCluster{}
	dsn, store, first := testenv.MariaDB(l), l.TempDir(), ""
	for i := range n {
		sets := testenv.MemberSettings(l, fmt.Sprint("n", i+1), dsn, first, store)
		if i == 0 {
			first = sets[1][len("listen.gossip="):]
		}
		g := l.startNode(fmt.Sprintf("%d of %d", i+1, n), slices.Concat(sets, []string{"stores.main.cache=on", "cache.disk.size=0", fmt.Sprint("cache.memory.size=", memory)}, more)...)
		if i == 0 {
			for _, file := range images {
				c.ids = append(c.ids, l.uploadFile(g, file))
			}
			l.check(g.restartCold(l.ctx))
		}
		c.nodes, c.servers, c.urls = append(c.nodes, g), append(c.servers, g), append(c.urls, g.url(""))
	}
	return c, c.waitForMembers(l.ctx)
}

// waitForMembers waits until all nodes know each other.
func (c *stormCluster) waitForMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, g := range c.nodes {
		err := poll(ctx, 50*time.Millisecond, func() (bool, error) {
			ready, err := g.readMetric(ctx, `glimpse_members{state="ready"}`)
			return int(ready) == len(c.nodes), err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// nextImage returns the URLs of the next image on all nodes.
func (c *stormCluster) nextImage() (urls []string) {
	for _, n := range c.nodes {
		urls = append(urls, n.file(c.ids[0]))
	}
	c.ids = c.ids[1:]
	return urls
}

// stormFrom downloads an image with all clients at the same time. Each client uses the next URL.
func (l *workload) stormFrom(urls []string, size int64) error {
	g, ctx := errgroup.WithContext(l.ctx)
	for i := range stormClients {
		g.Go(func() error { return download(ctx, urls[i%len(urls)], size) })
	}
	return g.Wait()
}

// originBytes returns the number of bytes that clients' requests have read from the store.
func (c *stormCluster) originBytes(ctx context.Context) (sum float64, err error) {
	for _, g := range c.nodes {
		v, err := g.readMetric(ctx, `glimpse_origin_read_bytes_total{for="fill",store="main"}`)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}

// readMetric returns the value of a metric, or 0 if the node does not export it yet.
func (g *glimpse) readMetric(ctx context.Context, name string) (float64, error) {
	text, err := g.send(ctx, http.MethodGet, g.opsURL("/metrics"), nil)
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(line, name+" "); ok && err == nil {
			return strconv.ParseFloat(strings.TrimSpace(v), 64)
		}
	}
	return 0, err
}
