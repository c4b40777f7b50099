package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"glimpse/registry/base/pause"
)

// scaleCloud has the servers of a scaleRow.
type scaleCloud struct {
	*workload
	row    scaleRow
	cloud  *balancedCloud
	images []servedImage
}

func (l *workload) startScaleCloud(r scaleRow) *scaleCloud {
	c := &scaleCloud{workload: l, row: r, cloud: l.startBalancedCloud(r.nodes, r.mbit, r.glance)}
	c.Cleanup(c.stopNodes)
	for i := range scaleClients {
		c.cloud.lan.AddClientAddress(clientAddress(i))
	}
	if r.fullDisks {
		for _, g := range c.cloud.nodes {
			g.sets = append(g.sets, fmt.Sprint("cache.disk.size=", r.size()*9/8))
		}
	}
	if r.racks {
		var networks []string
		for i := range r.nodes {
			networks = append(networks, fmt.Sprintf("{network: %s/30, zone: rack-%d}", clientAddress(4*i), i))
		}
		for i, g := range c.cloud.nodes {
			g.sets = append(g.sets, fmt.Sprint("node.zone=rack-", i), "api.direct_downloads=["+strings.Join(networks, ", ")+"]")
		}
	}
	return c
}

// stopNodes stops all nodes at once, because each node needs seconds to leave its cluster.
func (c *scaleCloud) stopNodes() {
	var all sync.WaitGroup
	for _, g := range c.cloud.nodes {
		all.Go(g.stop)
	}
	all.Wait()
}

// newFile returns the file of a new image, and its checksum.
func (c *scaleCloud) newFile() (name string, sum uint32) {
	name = c.newImageFile(c.row.size())
	f, err := os.Open(name)
	c.check(err)
	defer f.Close()
	h := crc32.NewIEEE()
	_, err = io.Copy(h, f)
	c.check(err)
	return name, h.Sum32()
}

func (c *scaleCloud) atBalancer(port int, id string, sum uint32) servedImage {
	return servedImage{c.cloud.endpoint(port) + "/v2/images/" + id + "/file", sum}
}

// beginRound starts new nodes with empty caches. A single image is new in each round, so that its owners differ.
func (c *scaleCloud) beginRound() {
	count := scaleClients
	if !c.row.ownImages {
		count, c.images = 1, nil
	}
	c.stopNodes()
	c.restartNewNodes(c.cloud, 1) // further nodes would copy the uploads
	for len(c.images) < count {
		file, sum := c.newFile()
		c.images = append(c.images, c.atBalancer(glimpsePort, c.uploadFile(c.cloud.nodes[0], file), sum))
		c.check(os.Remove(file))
	}
	for i, m := range c.cloud.machines {
		c.cloud.lan.SetLink(m, c.row.link(i))
	}
	c.restartNewNodes(c.cloud, c.row.nodes)
	if c.row.fullDisks {
		c.fillDisks()
	}
	// After a start, each node connects to each other one, and compares its settings. On one machine, this work would take the cores
	// from the storm.
	c.check(pause.For(c.ctx, time.Duration(c.row.nodes)*time.Second/2))
}

// fillDisks uploads snapshots until no disk cache has space for a chunk. It waits until their owners have fetched them.
func (c *scaleCloud) fillDisks() {
	const size, chunkOnDisk = 32 << 20, 5 << 20
	for _, g := range c.cloud.nodes {
		limit := c.sumMetric("glimpse_cache_disk_limit_bytes", g)
		for sent := 0.0; c.sumMetric(diskBytes, g)+chunkOnDisk < limit; sent += size {
			if sent > 4*limit {
				c.Fatalf("snapshots don't fill the disk cache")
			}
			c.uploadNew(g, size, true)
		}
	}
	for before, now := -1.0, 0.0; before != now; before, now = now, c.sumMetric(peerReads, c.cloud.nodes...) {
		c.wait(3 * time.Second)
	}
}

// stormResults has one value for each round.
type stormResults struct {
	last, middle []float64 // seconds of these clients
	fromBusiest  []float64 // copies of an image
	fromStore    []float64 // copies of each image since the start of the round
	peerFailures []float64
	failed       float64 // downloads of all rounds
}

func (c *scaleCloud) runStorm(to *stormResults, fault relayFault) {
	const failures = "glimpse_peer_request_failures_total"
	images := slices.Repeat(c.images, scaleClients/len(c.images))
	rand.Shuffle(len(images), func(a, b int) { images[a], images[b] = images[b], images[a] })
	failedBefore, sentBefore := c.sumMetric(failures, c.cloud.nodes...), c.sentBytes(c.cloud.machines)
	clients, stop := c.startClients(images)
	defer stop()
	victim, victimIP := -1, ""
	if fault != noFault {
		c.check(pause.For(c.ctx, time.Duration(c.row.leastSeconds(true)/3*float64(time.Second))))
		victim = c.findRelay(clients, c.sentSince(sentBefore))
		victimIP = c.cloud.machines[victim].IP
		c.cause(fault, victim)
	}
	seconds, failed := c.awaitClients(clients, victimIP)
	if fault == relayDies || fault == relayHangs {
		c.cloud.nodes[victim].kill()
		c.cloud.nodes[victim].process = nil
	}
	size := float64(c.row.size())
	to.failed += float64(failed)
	to.last, to.middle = append(to.last, slices.Max(seconds)), append(to.middle, median(seconds))
	to.fromBusiest = append(to.fromBusiest, slices.Max(c.sentSince(sentBefore))/size)
	to.fromStore = append(to.fromStore, c.sumMetric(storeReads, c.cloud.nodes...)/size/float64(len(c.images)))
	to.peerFailures = append(to.peerFailures, c.sumMetric(failures, c.cloud.nodes...)-failedBefore)
	c.printLine(fmt.Sprintf("storm: %.1f s for %d clients", slices.Max(seconds), len(seconds)))
}

func (c *scaleCloud) sentSince(before []float64) []float64 {
	sent := c.sentBytes(c.cloud.machines)
	for i := range sent {
		sent[i] -= before[i]
	}
	return sent
}

const (
	storeReads = `glimpse_origin_read_bytes_total{for="fill"`
	peerReads  = "glimpse_peer_read_bytes_total"
	diskBytes  = `glimpse_cache_bytes{tier="disk"`
)

// sumMetric adds the series with a prefix, of those nodes that run.
func (l *workload) sumMetric(prefix string, nodes ...*glimpse) (sum float64) {
	for _, g := range nodes {
		if g.process == nil {
			continue
		}
		text, err := g.send(l.ctx, http.MethodGet, g.opsURL("/metrics"), nil)
		l.check(err)
		for line := range strings.SplitSeq(string(text), "\n") {
			if strings.HasPrefix(line, prefix) {
				v, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
				l.check(err)
				sum += v
			}
		}
	}
	return sum
}

// relayFault happens to a node in the middle of a chain, after a third of the storm.
type relayFault int

const (
	noFault relayFault = iota
	relayDies
	relayHangs
	relaySlows
)

// findRelay returns the node that has sent the most to other nodes, without reading the store.
func (c *scaleCloud) findRelay(clients []*stormClient, sent []float64) int {
	for i, m := range c.cloud.machines {
		for _, client := range clients {
			if client.server.Load() == m.IP {
				sent[i] -= float64(client.received.Load())
			}
		}
		if c.sumMetric(storeReads, c.cloud.nodes[i]) > 0 {
			sent[i] = -float64(c.row.size())
		}
	}
	relay := slices.Index(sent, slices.Max(sent))
	c.printLine(fmt.Sprintf("the fault hits node %d, which has passed on %.2f of the image", relay+1, sent[relay]/float64(c.row.size())))
	return relay
}

func (c *scaleCloud) cause(fault relayFault, node int) {
	switch p := c.cloud.nodes[node].cmd.Process; fault {
	case relayDies:
		c.check(p.Kill())
	case relayHangs:
		c.check(p.Signal(syscall.SIGSTOP))
	case relaySlows:
		slow := c.row.link(node)
		slow.Mbit /= 10
		c.cloud.lan.SetLink(c.cloud.machines[node], slow)
	}
}

// startNginxOnNodes serves a file from the machine of each node. It spreads the clients according to the links.
func (c *scaleCloud) startNginxOnNodes(file string, sum uint32) (images []servedImage) {
	const port = 8080
	for _, m := range c.cloud.machines {
		dir := c.TempDir()
		config := fmt.Sprintf(nginxConfig, dir, port, file, fmt.Sprintf(" listen %s:%d;", m.IP, port), "http://127.0.0.1")
		c.check(os.WriteFile(dir+"/nginx.conf", []byte(config), 0o644))
		var p *process
		c.check(m.Do(func() (err error) {
			p, err = start(dir, "nginx", "-c", dir+"/nginx.conf", "-p", dir)
			return err
		}))
		c.Cleanup(p.stop)
		outside := fmt.Sprint("127.0.0.1:", c.freePort())
		c.forward(nil, outside, m.Namespace, fmt.Sprint("127.0.0.1:", port))
		c.check(waitFor(c.ctx, "http://"+outside+"/small"))
	}
	clients := make([]int, c.row.nodes)
	for range scaleClients {
		best := 0 // the machine that would finish first with a further client
		for i := range clients {
			if (clients[i]+1)*c.row.link(best).Mbit < (clients[best]+1)*c.row.link(i).Mbit {
				best = i
			}
		}
		clients[best]++
		images = append(images, servedImage{fmt.Sprintf("http://%s:%d/image", c.cloud.machines[best].IP, port), sum})
	}
	return images
}
