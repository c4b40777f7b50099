package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"time"

	"glimpse/bench/testenv"
)

// balancerMbit is slow enough that the links limit a storm, and not two cores.
const balancerMbit = 100

// runBalancer measures storms of stock clients that know only the address of a load balancer.
func runBalancer(l *workload) error {
	l.describe(fmt.Sprintf("Stock glanceclients download a new image through one HAProxy, from the newest Glance with its cache, or from "+
		"4 nodes with direct downloads and compression. The load balancer and each server have a link of %d Mbit/s.", balancerMbit))
	l.explainMisses("One node owns all data of so small an image. The other nodes get it over the link that this node shares with its " +
		"own clients. If TCP gives one of these nodes a small share, all its clients wait.")
	l.rounds = min(l.rounds, 3)
	c := l.startBalancedCloud(4, balancerMbit)
	compressed := l.newImageFile(16 << 20)
	l.compareStorms(c, "48 clients, compressed image", compressed, 48, "wall 0.333", noGoal)
	l.compareStorms(c, "12 clients, raw disk", l.newRawDisk(128<<20), 12, "wall 0.1", 12)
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

// stormSide is the Glance or the cluster in a storm, with one value for each round.
type stormSide struct {
	id      string
	port    int
	clients *stockClients
	cpu     []float64 // seconds of all clients
}

// compareStorms measures one storm. fewerBytes is the goal for the bytes that clients receive, compared with their images.
func (l *workload) compareStorms(c *balancedCloud, name, file string, clients int, goal string, fewerBytes float64) {
	st, err := os.Stat(file)
	l.check(err)
	size := float64(st.Size())
	glance := &stormSide{id: l.uploadFile(c.glance, file), port: glancePort}
	nodes := &stormSide{id: l.uploadFile(c.nodes[0], file), port: glimpsePort}
	prepare := func(s *stormSide) {
		s.clients = l.startStockClients(testenv.NewestGlance, c.lan.Namespace, c.endpoint(s.port), s.id, clients)
	}
	download := func(s *stormSide) error {
		cpu, err := s.clients.downloadAll()
		s.cpu = append(s.cpu, cpu)
		return err
	}
	var throughBalancer, fromNodes, fromStore, toClients []float64
	l.check(l.compareVariants("GiB", size*float64(clients)/(1<<30),
		variant{
			name: "Glance, " + name, server: c.glance, once: true,
			before: func() error { prepare(glance); return nil }, do: func() error { return download(glance) },
		},
		variant{
			name: "4 nodes, " + name, server: c.servers, goal: goal,
			before: func() error { l.restartNodes(c); prepare(nodes); return nil },
			do: func() error {
				balancerBefore, nodesBefore := l.sentBytes(c)
				l.check(download(nodes))
				balancer, sent := l.sentBytes(c)
				toClients = append(toClients, l.directBytes(c))
				read, err := c.originBytes(l.ctx)
				throughBalancer, fromNodes = append(throughBalancer, balancer-balancerBefore), append(fromNodes, sent-nodesBefore)
				fromStore = append(fromStore, read)
				return err
			},
		}))
	all := size * float64(clients)
	l.reportValue(name+": all bytes of the load balancer, compared with the images", 100*median(throughBalancer)/all, "%", 0.1)
	l.reportValue(name+": the store sends", median(fromStore)/size, "times the image", 1)
	if fewerBytes != noGoal {
		l.reportRate(name+": the clients receive", all/median(toClients), "times fewer bytes", fewerBytes)
		l.reportValue(name+": the nodes send, also to each other", all/median(fromNodes), "times fewer bytes", noGoal)
		l.reportValue(name+": CPU time of the clients, compared with Glance's", median(nodes.cpu)/median(glance.cpu), "", 1)
	}
}

// sentBytes returns the outgoing bytes of the load balancer, and of all nodes. Traffic between nodes counts too.
func (l *workload) sentBytes(c *balancedCloud) (balancer, nodes float64) {
	n, err := c.balancer.SentBytes()
	l.check(err)
	for _, m := range c.machines {
		sent, err := m.SentBytes()
		l.check(err)
		nodes += float64(sent)
	}
	return float64(n), nodes
}

// directBytes returns the bytes of all redirected downloads since the start of the nodes.
func (l *workload) directBytes(c *balancedCloud) (sum float64) {
	for _, g := range c.nodes {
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
	clients := l.startStockClients(testenv.NewestGlance, c.lan.Namespace, c.endpoint(glimpsePort), id, 48)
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
