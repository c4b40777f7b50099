package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const hypervisorCount = 1000

// hypervisorRate returns the bytes per second of each link: 10 Mbit/s, but at most half a Mbit/s for each processor. All
// hypervisors share the processors, and each would have its own in production.
func hypervisorRate() float64 { return min(1.25e6, 62_500*float64(runtime.NumCPU())) }

// runHypervisors measures how long 1,000 hosts wait for a new image, and the load on the nodes and the image store.
func runHypervisors(l *workload) error {
	size := l.size * 3 / 256 / bootBlock * bootBlock
	l.describe(fmt.Sprintf("Within a second, 1,000 hypervisors with links of %s Mbit/s ask 3 nodes for a new image of %d MB. A third boots a "+
		"guest, a third runs `glimpse pull`, and a third downloads like Nova. In a second run, a node is killed after half of the time. "+
		"Nova does not continue a broken download, so no plain download uses this node.", formatNumber(hypervisorRate()*8/1e6), size/1e6))
	// With these variables, each login reads a file of authorities for some milliseconds. All hosts would queue for the
	// processors of this machine, and their links would be idle meanwhile. The nodes have no TLS here.
	if err := errors.Join(os.Unsetenv("REQUESTS_CA_BUNDLE"), os.Unsetenv("CURL_CA_BUNDLE")); err != nil {
		return err
	}
	reads, order, err := readBootOf(size)
	if err != nil {
		return err
	}
	c, err := l.startStormCluster(3, 256<<20, []string{l.newImageFile(size), l.newImageFile(size)}, "stores.main.rate_limit=100000000")
	if err != nil {
		return err
	}
	for _, id := range c.ids {
		if err := l.saveReadOrder(c.nodes[0], id, order); err != nil {
			return err
		}
	}
	// The nodes have read a part of the images for the order. In a rolling restart, they could pass this data to each other.
	for _, g := range c.nodes {
		g.stop()
	}
	for _, g := range c.nodes {
		if err := g.restart(l.ctx); err != nil {
			return err
		}
	}
	if err := c.waitForMembers(l.ctx); err != nil {
		return err
	}
	calm, err := l.startHypervisors(c, c.ids[0], reads, size, false)
	if err != nil {
		return err
	}
	killed, err := l.startHypervisors(c, c.ids[1], reads, size, true)
	if err != nil {
		return err
	}
	l.reportValue("last hypervisor, compared with the time that its link needs", calm.last, "", 1.2)
	l.reportValue("data from the store, compared with the size of the image", calm.read, "", 1.01)
	l.reportValue("failed requests", float64(calm.failed+killed.failed), "", 0)
	l.reportValue("with a killed node: last hypervisor, compared with the one above", killed.last/calm.last, "", 1.1)
	l.reportValue("with a killed node: data from the store, compared with the size of the image", killed.read, "", 1.1)
	l.reportValue("memory of all nodes for each hypervisor", calm.memory/(1<<10), "KiB", 256)
	l.reportValue("CPU time of all nodes", calm.cpu, "s/GiB", noGoal)
	l.reportValue("use of the processors, by the nodes and the hypervisors", 100*calm.busy, "%", noGoal)
	l.explainMisses("Memory: the goal is the limit for one connection, but a hypervisor has four on average, of which two are idle. In a heap " +
		"profile, two fifths of the memory are the buffers of slow downloads, and three tenths are the read buffer of 32 KiB that each " +
		"connection keeps. The garbage collector lets the heap grow beyond this size.")
	if calm.busy > 0.95 {
		l.printLine("the processors were the limit, and not the links")
		l.explainMisses("The hypervisors and the nodes together use all processors of the machine.")
	}
	return nil
}

// readBootOf returns the reads of the recorded boot from a disk that has only the first blocks that the boot touches, and
// the order in which it touches them. The blocks keep their relative positions.
func readBootOf(size int64) (reads []diskRead, order []uint32, err error) {
	all, touched, err := readRecordedBoot()
	if err != nil {
		return nil, nil, err
	}
	if int64(len(touched))*bootBlock < size {
		return nil, nil, errors.New("the recorded boot reads less than the size of the image")
	}
	touched = touched[:size/bootBlock]
	position := map[uint32]uint32{}
	for i, b := range slices.Sorted(slices.Values(touched)) {
		position[b] = uint32(i)
	}
	for _, b := range touched {
		order = append(order, position[b])
	}
	left := maps.Clone(position)
	for _, r := range all {
		for off, end := r.off, r.off+r.n; off < end && len(left) > 0; {
			b := uint32(off / bootBlock)
			next := min(end, int64(b+1)*bootBlock)
			if at, ok := position[b]; ok {
				reads = append(reads, diskRead{int64(at)*bootBlock + off%bootBlock, next - off})
				delete(left, b)
			}
			off = next
		}
	}
	return reads, order, nil
}

// hypervisorStorm is the result of one storm.
type hypervisorStorm struct {
	last   float64 // the longest time of a hypervisor, compared with the time that its link needs
	read   float64 // data from the store, compared with the size of the image
	failed int
	memory float64 // additional bytes of all nodes for each hypervisor
	cpu    float64 // seconds of all nodes per GiB
	busy   float64 // part of the time in which the processors worked
}

func (l *workload) startHypervisors(c *stormCluster, id string, reads []diskRead, size int64, kill bool) (s hypervisorStorm, err error) {
	// Each host has its own disk, and this machine has one for all.
	dir, err := os.MkdirTemp("/dev/shm", "glimpse-bench-")
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	linkTime := time.Duration(float64(size) / hypervisorRate() * float64(time.Second))
	ctx, cancel := context.WithTimeout(l.ctx, 10*linkTime+time.Minute)
	defer cancel()
	before, err := c.measure(ctx)
	if err != nil {
		return s, err
	}
	took, received, errs := make([]time.Duration, hypervisorCount), make([]float64, hypervisorCount), make([]error, hypervisorCount)
	peak, watched, end := before.memory, make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		for !kill { // the kill changes the list of nodes
			select {
			case <-end:
				return
			case <-time.After(500 * time.Millisecond):
				if now, err := c.memory(); err == nil {
					peak = max(peak, now)
				}
			}
		}
	}()
	var wg sync.WaitGroup
	for i := range hypervisorCount {
		wg.Go(func() {
			time.Sleep(time.Duration(i) * time.Second / hypervisorCount)
			begin := time.Now()
			h := newHypervisor(dir, i)
			errs[i] = h.run(ctx, c, id, reads, size)
			took[i], received[i] = time.Since(begin), float64(h.bytes.Load())/float64(size)
		})
	}
	readByKilled := 0.0
	if kill {
		time.Sleep(linkTime / 2)
		victim := c.nodes[len(c.nodes)-1]
		if readByKilled, err = (&stormCluster{nodes: []*glimpse{victim}}).originBytes(ctx); err != nil {
			return s, err
		}
		victim.kill()
		victim.process = nil
		c.nodes, c.servers = c.nodes[:len(c.nodes)-1], c.servers[:len(c.servers)-1]
	}
	wg.Wait()
	close(end)
	<-watched
	for kind, name := range hypervisorKinds {
		var times, amounts []float64
		for i, t := range took {
			if i%len(hypervisorKinds) == kind {
				times, amounts = append(times, t.Seconds()/linkTime.Seconds()), append(amounts, received[i])
			}
		}
		l.printLine(fmt.Sprintf("%s: median %.2f, p99 %.2f, last %.2f times the time of the link (%.1f s); received %.2f, at most %.2f times the image", name, median(times), percentile(times, 0.99), slices.Max(times), linkTime.Seconds(), median(amounts), slices.Max(amounts)))
		s.last = max(s.last, slices.Max(times))
	}
	shown := 0
	for i, err := range errs {
		if err == nil {
			continue
		}
		if s.failed++; shown < 5 {
			shown++
			l.printLine(fmt.Sprintf("%s %d: %v", hypervisorKinds[i%len(hypervisorKinds)], i, err))
		}
	}
	after, err := c.measure(l.ctx)
	if err != nil {
		return s, err
	}
	s.read = (after.read + readByKilled - before.read) / float64(size)
	s.memory = float64(peak-before.memory-int64(len(c.nodes))*size) / hypervisorCount // without the cached image
	s.cpu = (after.cpu - before.cpu) / (hypervisorCount * float64(size) / (1 << 30))
	s.busy = 1 - (after.idle-before.idle)/(after.total-before.total)
	return s, nil
}

// clusterState has the counters of a cluster and of the machine.
type clusterState struct {
	read, cpu   float64
	memory      int64
	idle, total float64 // time of the processors
}

func (c *stormCluster) measure(ctx context.Context) (s clusterState, err error) {
	if s.read, err = c.originBytes(ctx); err != nil {
		return s, err
	}
	pids, err := c.pids()
	if err != nil {
		return s, err
	}
	if s.cpu, err = cpuSeconds(pids); err != nil {
		return s, err
	}
	if s.memory, err = c.memory(); err != nil {
		return s, err
	}
	s.idle, s.total, err = processorTime()
	return s, err
}

// memory returns the resident memory of all nodes.
func (c *stormCluster) memory() (sum int64, err error) {
	for _, g := range c.nodes {
		n, err := g.rss()
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// processorTime returns how long the processors of this machine were idle, and the total time.
func processorTime() (idle, total float64, err error) {
	line, _, _ := strings.Cut(readText("/proc/stat"), "\n")
	var user, nice, system, idled, wait, irq, softirq, steal float64
	if _, err := fmt.Sscanf(line, "cpu %g %g %g %g %g %g %g %g", &user, &nice, &system, &idled, &wait, &irq, &softirq, &steal); err != nil {
		return 0, 0, fmt.Errorf("/proc/stat: %w", err)
	}
	idle = idled + wait
	return idle, idle + user + nice + system + irq + softirq + steal, nil
}
