package main

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// runNodes measures what grows with the number of nodes.
func runNodes(l *workload) error {
	n := l.nodes
	l.describe(fmt.Sprintf("%d nodes start at the same time, as after a power failure. Their MariaDB allows 151 connections, its default. "+
		"Then the nodes are idle, a record changes, a node joins, and a node is killed.", n))
	dsn, store, first := testenv.MariaDB(l), l.TempDir(), ""
	db, err := openRegistry(dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	if err := db.execAll(l.ctx, "SET GLOBAL max_connections = 151"); err != nil { // the default of MariaDB
		return err
	}
	c := &stormCluster{}
	for i := range n + 1 {
		sets := testenv.MemberSettings(l, fmt.Sprint("n", i+1), dsn, first, store)
		if i == 0 {
			first = sets[1][len("listen.gossip="):]
		}
		c.nodes = append(c.nodes, l.newNode(append(sets, "cache.memory.size=64MiB", "cache.disk.size=0")...))
	}
	last := c.nodes[n]
	c.nodes = c.nodes[:n]
	l.reportValue("nodes", float64(n), "", noGoal)
	l.reportConfig("node", strings.Join(last.sets, " "))
	if err := c.nodes[0].restart(l.ctx); err != nil { // creates the tables
		return err
	}
	record, err := c.nodes[0].newImage(l.ctx)
	if err != nil {
		return err
	}
	c.nodes[0].kill()
	c.nodes[0].process = nil

	begin := time.Now()
	for _, g := range c.nodes {
		if err := g.launch(); err != nil {
			return err
		}
		c.servers = append(c.servers, g)
	}
	if err := l.reportKnown(c.nodes, "start, until all know all", begin); err != nil {
		return err
	}
	l.wait(45 * time.Second) // the connections of the start end

	queries, err := db.status(l.ctx, "Questions")
	if err != nil {
		return err
	}
	sent, err := loopbackBytes()
	if err != nil {
		return err
	}
	const idle = 20 * time.Second
	m, err := measureServer(c, func() error { l.wait(idle); return nil })
	if err != nil {
		return err
	}
	sentAfter, err := loopbackBytes()
	if err != nil {
		return err
	}
	l.reportValue("processor time of an idle node", 1e3*m.cpu/float64(n)/m.wall, "ms/s", noGoal)
	l.reportValue("traffic of an idle node, with the database", (sentAfter-sent)/1e3/float64(n)/m.wall, "kB/s", noGoal)
	after, err := db.status(l.ctx, "Questions")
	if err != nil {
		return err
	}
	l.reportValue("statements of an idle node", (after-queries)/float64(n)/m.wall, "/s", noGoal)
	connections, err := db.status(l.ctx, "Threads_connected")
	if err != nil {
		return err
	}
	l.reportValue("connections of an idle node to the database", (connections-1)/float64(n), "", noGoal)
	memory, err := c.memory()
	if err != nil {
		return err
	}
	l.reportValue("memory of an idle node", float64(memory)/float64(n)/(1<<20), "MiB", noGoal)

	var writes []float64
	for i := range 21 { // the first one connects to the other nodes
		begin = time.Now()
		if err := c.nodes[0].request(l.ctx, http.MethodPut, "/v2/images/"+record+"/tags/"+strconv.Itoa(i), ""); err != nil {
			return err
		}
		writes = append(writes, time.Since(begin).Seconds()*1e3)
	}
	l.reportValue("write", median(writes), "ms", noGoal)

	begin = time.Now()
	if err := last.launch(); err != nil {
		return err
	}
	c.nodes, c.servers = append(c.nodes, last), append(c.servers, last)
	if err := l.reportKnown(c.nodes, "join, until all know it", begin); err != nil {
		return err
	}
	last.kill()
	last.process = nil
	c.nodes, c.servers = c.nodes[:n], c.servers[:n]
	if err := l.reportKnown(c.nodes, "failure, until all know it", time.Now()); err != nil {
		return err
	}
	for _, g := range c.nodes {
		g.kill()
		g.process = nil
	}
	return nil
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

// reportKnown waits until all nodes know each other and no others, and reports the time since begin.
func (l *workload) reportKnown(nodes []*glimpse, name string, begin time.Time) error {
	ctx, cancel := context.WithTimeout(l.ctx, 5*time.Minute)
	defer cancel()
	for _, g := range nodes {
		for {
			sum := 0.0
			for _, state := range []string{"warming", "ready", "draining"} {
				members, err := g.readMetric(ctx, `glimpse_members{state="`+state+`"}`)
				if err != nil {
					break // it starts
				}
				sum += members
			}
			if int(sum) == len(nodes) {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("%s: a node knows %g of %d nodes after %v", name, sum, len(nodes), time.Since(begin))
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	l.reportValue(name, time.Since(begin).Seconds(), "s", noGoal)
	return nil
}

// status returns a counter of a MariaDB server.
func (r registry) status(ctx context.Context, name string) (n float64, err error) {
	return n, r.QueryRowContext(ctx, "SELECT variable_value FROM information_schema.global_status WHERE variable_name = ?", name).Scan(&n)
}
