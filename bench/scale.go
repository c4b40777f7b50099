package main

import (
	"fmt"
	"slices"

	"glimpse/bench/testenv"
)

// scaleRow is one kind of storm. Each row is a workload of its own, so that -run can select it and the others keep their results.
type scaleRow struct {
	name             string
	nodes, mib, mbit int
	shares           []float64 // the goals of consecutive storms; only the first storm finds empty caches
	note             string    // for the page

	racks     bool // each node is a zone with its own clients
	unequal   bool // the last node has a quarter of the link
	ownImages bool // each client needs another image
	fullDisks bool // with snapshots that nobody has read
	reno      bool // without fair queues, and compared with the last release
	glance    *testenv.GlanceRelease
	fault     relayFault
}

var scaleRows = []scaleRow{
	{name: "16mib", nodes: 8, mib: 16, mbit: 100, shares: []float64{noGoal}},
	{name: "64mib-4", nodes: 4, mib: 64, mbit: 50, shares: []float64{noGoal}, glance: testenv.NewestGlance, note: "The newest Glance also runs it."},
	{name: "64mib-8", nodes: 8, mib: 64, mbit: 50, shares: []float64{0.85}},
	{name: "64mib-16", nodes: 16, mib: 64, mbit: 50, shares: []float64{0.8}},
	{name: "64mib-32", nodes: 32, mib: 64, mbit: 50, shares: []float64{0.65}},
	{name: "256mib-8", nodes: 8, mib: 256, mbit: 200, shares: []float64{0.85}},
	{name: "256mib-16", nodes: 16, mib: 256, mbit: 200, shares: []float64{0.8}},
	{
		name: "full-disks", nodes: 16, mib: 256, mbit: 200, shares: []float64{0.8}, fullDisks: true,
		note: "Unread snapshots fill the disk caches.",
	},
	{name: "1gib", nodes: 8, mib: 1024, mbit: 400, shares: []float64{0.85}},
	{name: "racks", nodes: 8, mib: 256, mbit: 200, shares: []float64{0.8}, racks: true, note: "Each node is a zone with 4 of the clients."},
	{name: "unequal", nodes: 8, mib: 64, mbit: 100, shares: []float64{0.7, 0.75}, unequal: true, note: "One node has a quarter of this rate."},
	{name: "images", nodes: 8, mib: 64, mbit: 100, shares: []float64{noGoal, 0.5}, ownImages: true, note: "Each client needs another image."},
	{name: "dies", nodes: 8, mib: 64, mbit: 100, fault: relayDies, note: "A node that passes data on is killed."},
	{name: "hangs", nodes: 8, mib: 64, mbit: 100, fault: relayHangs, note: "A node that passes data on gets SIGSTOP."},
	{name: "slows", nodes: 8, mib: 64, mbit: 100, fault: relaySlows, note: "A node that passes data on keeps a tenth of its link."},
	{name: "reno", nodes: 8, mib: 128, mbit: 200, shares: []float64{noGoal}, reno: true, note: "The links use reno and one queue that drops packets."},
}

// scalePrefix begins the names of the rows. They are slow, and run only if -run selects them.
const scalePrefix = "scale-"

func scaleWorkloads() (all []workloadKind) {
	for _, r := range scaleRows {
		all = append(all, workloadKind{scalePrefix + r.name, r.run})
	}
	return all
}

func (r scaleRow) size() int64 { return int64(r.mib) << 20 }

func (r scaleRow) link(node int) testenv.LANLink {
	k := testenv.LANLink{Mbit: r.mbit, Fair: !r.reno}
	if r.unequal && node == r.nodes-1 {
		k.Mbit /= 4
	}
	return k
}

// leastSeconds returns the time that all links together need. A new image that all clients need also goes to each further node.
func (r scaleRow) leastSeconds(isNew bool) float64 {
	copies, rate := scaleClients, 0.0
	if isNew && !r.ownImages {
		copies += r.nodes - 1
	}
	for node := range r.nodes {
		rate += r.link(node).BytesPerSecond()
	}
	return float64(copies) * float64(r.size()) / rate
}

func (r scaleRow) run(l *workload) error {
	meaning := fmt.Sprintf("A [storm](#scale) for a new image of %d MiB, on %d nodes with %d Mbit/s.", r.mib, r.nodes, r.mbit)
	if r.note != "" {
		meaning += " " + r.note
	}
	l.describe(meaning)
	if r.nodes > 8 {
		l.explainMisses("The nodes, their links and the clients share the cores of one machine. With two cores, no CPU time is left.")
	}
	l.rounds = min(l.rounds, 3)
	alone := l.beside != "" // a comparison with releases needs no other programs
	if alone {
		r.glance = nil
	}
	c := l.startScaleCloud(r)
	if r.fault != noFault {
		c.measureFault()
		return nil
	}
	storms := c.runRounds(len(r.shares))
	for i, s := range storms {
		name := []string{"", "second storm: "}[i]
		l.reportRate(name+"share", r.leastSeconds(i == 0)/median(s.last), "", r.shares[i])
		l.reportValue(name+"last client", median(s.last), "s", noGoal)
		l.reportValue(name+"median client", median(s.middle), "s", noGoal)
		l.reportValue(name+"the busiest node sends", median(s.fromBusiest), "times the image", noGoal)
		l.reportValue(name+"failed downloads", s.failed, "", 0)
		l.reportValue(name+"failed requests between nodes", median(s.peerFailures), "", 0)
	}
	c.reportStore(storms[len(storms)-1])
	if !alone {
		c.measureOthers(median(storms[0].last))
	}
	return nil
}

// runRounds returns the results of each of the consecutive storms.
func (c *scaleCloud) runRounds(storms int) []stormResults {
	all := make([]stormResults, storms)
	for range c.rounds {
		c.beginRound()
		for i := range all {
			c.runStorm(&all[i], c.row.fault)
		}
	}
	return all
}

func (c *scaleCloud) reportStore(s stormResults) {
	goal := 1.0
	if c.row.unequal || c.row.fault != noFault {
		goal = 1.1
	}
	c.reportValue("the store sends", median(s.fromStore), "times each image", goal)
}

func (c *scaleCloud) measureFault() {
	var healthy stormResults
	c.beginRound()
	c.runStorm(&healthy, noFault)
	s := c.runRounds(1)[0]
	c.reportValue("last client without the fault", healthy.last[0], "s", noGoal)
	c.reportValue("delay of the last client of the other nodes", max(0, median(s.last)-healthy.last[0]), "s", 15)
	c.reportValue("failed downloads through the other nodes", healthy.failed+s.failed, "", 0)
	c.reportStore(s)
}

// measureOthers runs the storm on other programs. own is the duration with this version, in seconds.
func (c *scaleCloud) measureOthers(own float64) {
	c.stopNodes()
	file, sum := c.newFile()
	c.reportPeer("nginx: share", c.row.leastSeconds(false)/c.timeDownloads(c.startNginxOnNodes(file, sum)), "")
	if c.row.glance != nil {
		image := c.atBalancer(glancePort, c.uploadFile(c.cloud.glance, file), sum)
		c.reportPeer("Glance: last client", c.timeDownloads(slices.Repeat([]servedImage{image}, scaleClients)), "s")
	}
	if c.row.reno {
		released := *c.workload
		released.binary = testenv.BuildRelease(c, testenv.LastRelease(c)).Binary
		s := released.startScaleCloud(c.row).runRounds(1)[0]
		c.reportPeer("last release: share", c.row.leastSeconds(true)/median(s.last), "")
		c.reportPeer("last release: failed downloads", s.failed, "")
		c.reportValue("duration, compared with the last release", own/median(s.last), "", 1)
	}
}
