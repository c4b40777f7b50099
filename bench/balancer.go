package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"time"

	"glimpse/bench/testenv"
)

// balancerMbit is slow enough that the links limit a storm, and not two cores.
const balancerMbit = 100

const balancerClients = 48

// runBalancer measures storms of stock clients that know only the address of a load balancer.
func runBalancer(l *workload) error {
	l.describe(fmt.Sprintf("Stock glanceclients download a new image through one HAProxy, from the newest Glance with its cache, or from "+
		"4 nodes with direct downloads and compression. The load balancer and each server have a link of %d Mbit/s. "+
		"The nodes begin with empty caches. New nodes have also never seen a client, so they don't know yet whether clients reach them.",
		balancerMbit))
	l.explainMisses("The links are the limit. With one copy for each further node, the 4 links carry the image 51 times. So the goal " +
		"needs full links for 85 % of the time. In the first and last seconds of a storm, some nodes still wait for the data or have " +
		"no clients left.")
	l.rounds = min(l.rounds, 3)
	c := l.startBalancedCloud(4, balancerMbit, testenv.NewestGlance)
	introduction := &stormSide{id: l.uploadFile(c.nodes[0], l.newImageFile(1<<20)), port: glimpsePort} // clients reach each node once
	l.prepareStorm(c, introduction, balancerClients)
	l.check(introduction.download())
	compressed := l.newImageFile(16 << 20)
	l.compareStorms(c, storm{
		name: "48 clients, compressed image", file: compressed, clients: balancerClients, goal: "wall 0.312", newNodes: true, fewerBytes: noGoal,
	})
	l.compareStorms(c, storm{name: "12 clients, raw disk", file: l.newRawDisk(128 << 20), clients: 12, goal: "wall 0.0833", fewerBytes: 12})
	l.killNodeInStorm(c, compressed)
	return nil
}

// newRawDisk creates a disk of which a sixth is used. The data can be compressed to a third, like an operating system.
func (l *workload) newRawDisk(size int64) string {
	name := l.newImageFile(size / 18)
	noise, err := os.ReadFile(name)
	l.check(err)
	var data []byte
	for text := base64.StdEncoding.EncodeToString(noise); len(text) >= 64; text = text[64:] {
		data = append(append(data, text[:64]...), make([]byte, 80)...)
	}
	l.check(os.WriteFile(name, data, 0o600))
	l.check(os.Truncate(name, size))
	return name
}

// storm is a comparison of the cluster with Glance.
type storm struct {
	name, file string
	clients    int
	goal       string
	newNodes   bool    // also measure nodes that have never seen a client
	fewerBytes float64 // the goal for the bytes that clients receive, compared with their images
}

// stormSide is the Glance or the cluster in a storm, with one value for each round.
type stormSide struct {
	id      string
	port    int
	clients *stockClients
	cpu     []float64 // seconds of all clients
	// These bytes are measured only for the cluster.
	throughBalancer, fromNodes, fromBusiest, fromStore, toClients []float64
}

// compareStorms measures one storm.
func (l *workload) compareStorms(c *balancedCloud, s storm) {
	st, err := os.Stat(s.file)
	l.check(err)
	size := float64(st.Size())
	all := size * float64(s.clients)
	glance := &stormSide{id: l.uploadFile(c.glance, s.file), port: glancePort}
	nodes := &stormSide{id: l.uploadFile(c.nodes[0], s.file), port: glimpsePort}
	first := &stormSide{id: nodes.id, port: glimpsePort}
	variants := []variant{{
		name: "Glance, " + s.name, server: c.glance, once: true,
		before: func() error { l.prepareStorm(c, glance, s.clients); return nil }, do: glance.download,
	}, {
		name: "4 nodes, " + s.name, server: c.servers, goal: s.goal,
		before: func() error { l.restartNodes(c); l.prepareStorm(c, nodes, s.clients); return nil },
		do:     func() error { return l.downloadFromNodes(c, nodes) },
	}}
	if s.newNodes {
		variants = append(variants, variant{
			name: "4 new nodes, " + s.name, server: c.servers, goal: s.goal,
			before: func() error { l.restartNewNodes(c, len(c.nodes)); l.prepareStorm(c, first, s.clients); return nil },
			do:     func() error { return l.downloadFromNodes(c, first) },
		})
	}
	l.check(l.compareVariants("GiB", all/(1<<30), variants...))
	l.reportValue(s.name+": all bytes of the load balancer, compared with the images", 100*median(nodes.throughBalancer)/all, "%", 0.1)
	l.reportValue(s.name+": the store sends", median(nodes.fromStore)/size, "times the image", 1)
	if s.newNodes {
		l.reportValue(s.name+": the busiest node sends", median(nodes.fromBusiest)/size, "times the image", noGoal)
		l.reportValue(s.name+": the busiest new node sends", median(first.fromBusiest)/size, "times the image", noGoal)
	}
	if s.fewerBytes != noGoal {
		l.reportRate(s.name+": the clients receive", all/median(nodes.toClients), "times fewer bytes", s.fewerBytes)
		l.reportRate(s.name+": the nodes send, also to each other", all/median(nodes.fromNodes), "times fewer bytes", noGoal)
		l.reportValue(s.name+": CPU time of the clients, compared with Glance's", median(nodes.cpu)/median(glance.cpu), "", 1)
	}
}

func (l *workload) prepareStorm(c *balancedCloud, s *stormSide, clients int) {
	s.clients = l.startStockClients(testenv.NewestGlance, c.lan.Namespace, c.endpoint(s.port), s.id, clients)
}

func (s *stormSide) download() error {
	cpu, err := s.clients.downloadAll()
	s.cpu = append(s.cpu, cpu)
	return err
}

// downloadFromNodes runs a prepared storm on nodes that have just started, and records its bytes.
func (l *workload) downloadFromNodes(c *balancedCloud, s *stormSide) error {
	machines := append([]testenv.Machine{c.balancer}, c.machines...)
	before := l.sentBytes(machines)
	l.check(s.download())
	sent, sum := l.sentBytes(machines), 0.0
	for i := range sent {
		sent[i] -= before[i]
		sum += sent[i]
	}
	s.throughBalancer, s.fromNodes = append(s.throughBalancer, sent[0]), append(s.fromNodes, sum-sent[0])
	s.fromBusiest, s.toClients = append(s.fromBusiest, slices.Max(sent[1:])), append(s.toClients, l.directBytes(c.nodes))
	read, err := c.originBytes(l.ctx)
	s.fromStore = append(s.fromStore, read)
	return err
}

// sentBytes returns the outgoing bytes of each machine. Traffic between nodes counts too.
func (l *workload) sentBytes(machines []testenv.Machine) (all []float64) {
	for _, m := range machines {
		sent, err := m.SentBytes()
		l.check(err)
		all = append(all, float64(sent))
	}
	return all
}

// directBytes returns the bytes of all redirected downloads since the start of the running nodes.
func (l *workload) directBytes(nodes []*glimpse) (sum float64) {
	for _, g := range nodes {
		if g.process == nil {
			continue
		}
		sent, err := g.readMetric(l.ctx, "glimpse_direct_bytes_total")
		l.check(err)
		sum += sent
	}
	return sum
}

// killNodeInStorm kills a node while clients keep arriving.
func (l *workload) killNodeInStorm(c *balancedCloud, file string) {
	id, victim := l.uploadFile(c.nodes[0], file), c.nodes[len(c.nodes)-1]
	l.restartNodes(c)
	clients := l.startStockClients(testenv.NewestGlance, c.lan.Namespace, c.endpoint(glimpsePort), id, balancerClients)
	defer time.AfterFunc(4*time.Second, func() { victim.cmd.Process.Kill() }).Stop()
	all, err := clients.download(200 * time.Millisecond)
	l.check(err)
	failed := map[bool]float64{}
	for _, r := range all {
		if r.Error != "" {
			failed[r.Begun]++
		}
	}
	l.reportValue("a node is killed: downloads of 48 that were cut", failed[true], "", noGoal)
	l.reportValue("a node is killed: downloads that failed before their first byte", failed[false], "", 0)
}
