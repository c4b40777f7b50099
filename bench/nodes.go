package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// runNodes measures the start, the joins and the idle costs of a large cluster.
func runNodes(l *workload) error {
	n := l.nodes
	l.describe(fmt.Sprintf("%d nodes start at the same time, as after a power failure, and then one more joins. The rounds alternate "+
		"with those of version 0.3.0. Their MariaDB allows 151 connections, its default, and both versions connect without TLS. "+
		"At the end, the nodes are idle, a record changes, and a node is killed.", n))
	versions := l.measuredVersions()
	starts, joins := map[version][]float64{}, map[version][]float64{}
	var c *databaseCluster
	for range l.rounds {
		for _, v := range slices.Backward(versions) { // the cluster of the measured version remains
			if c != nil {
				c.killDownTo(0)
			}
			c = l.newDatabaseCluster(v, n+1)
			starts[v] = append(starts[v], c.grow(n))
			l.wait(30 * time.Second) // the nodes compare their settings twice after the start
			joins[v] = append(joins[v], c.grow(n+1))
		}
	}
	l.reportValue("nodes", float64(n), "", noGoal)
	l.reportConfig("node", strings.Join(c.all[n].sets, " "))
	for _, r := range []struct {
		name    string
		seconds map[version][]float64
	}{{"start, until all know all", starts}, {"join, until all know it", joins}} {
		goal := noGoal
		for _, v := range slices.Backward(versions) { // the time of 0.3.0 is the goal
			l.printLine(fmt.Sprintf("%s%s: %.2f", r.name, v.suffix, r.seconds[v]))
			l.reportValue(r.name+v.suffix, median(r.seconds[v]), "s", goal)
			goal = median(r.seconds[v])
		}
	}
	c.measureIdleNodes()
	c.measureWrites()
	begin := time.Now()
	c.killDownTo(n)
	l.waitUntilKnown(c.all[:n])
	l.reportValue("failure, until all know it", time.Since(begin).Seconds(), "s", noGoal)
	c.killDownTo(0)
	return nil
}

func (c *databaseCluster) measureIdleNodes() {
	n := float64(len(c.running.nodes))
	c.wait(30 * time.Second) // the connections of the start end
	sent, err := loopbackBytes()
	c.check(err)
	m, err := measureServer(&c.running, func() error { c.wait(20 * time.Second); return nil })
	c.check(err)
	sentAfter, err := loopbackBytes()
	c.check(err)
	c.reportValue("processor time of an idle node", 1e3*m.cpu/n/m.wall, "ms/s", noGoal)
	c.reportValue("traffic of an idle node, with the database", (sentAfter-sent)/1e3/n/m.wall, "kB/s", noGoal)
	c.reportValue("connections of an idle node to the database", (c.status("Threads_connected")-1)/n, "", noGoal)
	memory, err := c.running.memory()
	c.check(err)
	c.reportValue("memory of an idle node", float64(memory)/n/(1<<20), "MiB", noGoal)
}

func (c *databaseCluster) measureWrites() {
	record, err := c.all[0].newImage(c.ctx)
	c.check(err)
	var writes []float64
	for i := range 21 { // the first one connects to the other nodes
		begin := time.Now()
		c.check(c.all[0].request(c.ctx, http.MethodPut, "/v2/images/"+record+"/tags/"+strconv.Itoa(i), ""))
		writes = append(writes, time.Since(begin).Seconds()*1e3)
	}
	c.reportValue("write", median(writes), "ms", noGoal)
}

// loopbackBytes returns the data that this machine has sent to itself. Only the nodes and their database do so now.
func loopbackBytes() (n float64, err error) {
	_, line, _ := strings.Cut(readText("/proc/net/dev"), "lo:")
	if _, err := fmt.Sscan(line, &n); err != nil {
		return 0, fmt.Errorf("/proc/net/dev: %w", err)
	}
	return n, nil
}

func (l *workload) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-l.ctx.Done():
	}
}

// waitUntilKnown waits until all nodes know each other and no others.
func (l *workload) waitUntilKnown(nodes []*glimpse) {
	ctx, cancel := context.WithTimeout(l.ctx, 5*time.Minute)
	defer cancel()
	for _, g := range nodes {
		for {
			sum := g.countMembers(ctx)
			if sum == len(nodes) {
				break
			}
			if ctx.Err() != nil {
				l.Fatalf("a node knows only %d of %d nodes", sum, len(nodes))
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// countMembers returns the number of members that a node knows, or 0 while it starts. It reads the metrics only once, because
// this takes CPU time from the nodes.
func (g *glimpse) countMembers(ctx context.Context) (sum int) {
	text, _ := g.send(ctx, http.MethodGet, g.opsURL("/metrics"), nil)
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, " "); strings.HasPrefix(name, "glimpse_members{") {
			n, _ := strconv.Atoi(strings.TrimSpace(value))
			sum += n
		}
	}
	return sum
}
