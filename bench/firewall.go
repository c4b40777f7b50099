package main

import (
	"fmt"
	"time"

	"glimpse/bench/testenv"
)

// synRetries lets a client give up a connection after some seconds. Linux repeats 6 times by default, for two minutes.
const synRetries = 2

// runFirewall measures storms in which the clients can't reach the targets of their redirects.
func runFirewall(l *workload) error {
	l.describe(fmt.Sprintf("The storm of [balancer](#balancer) on 4 new nodes, with a firewall between the clients and one node (16 MiB) "+
		"or all nodes (4 MiB). The load balancer and the other nodes still reach these nodes. The 48 clients share one address, and try "+
		"4 times, like Nova. Their `tcp_syn_retries` is %d, so a dropped connection costs seconds, and not two minutes.", synRetries))
	c := l.startBalancedCloud(4, balancerMbit, nil)
	c.lan.SetSYNRetries(synRetries)
	large, small := l.uploadFile(c.nodes[0], l.newImageFile(16<<20)), l.uploadFile(c.nodes[0], l.newImageFile(4<<20))

	l.restartNewNodes(c, 3)
	l.compareFirewalls(c, "one node", "the other 3 nodes alone", large, 3)

	for _, g := range c.nodes {
		g.sets = append(g.sets, "api.direct_downloads=[]")
	}
	l.restartNewNodes(c, 4)
	for _, g := range c.nodes {
		g.sets = g.sets[:len(g.sets)-1]
	}
	l.compareFirewalls(c, "all nodes", "no direct downloads", small, 0)
	return nil
}

// compareFirewalls measures a storm on the running nodes as the baseline. Then it blocks all nodes but the first open ones.
func (l *workload) compareFirewalls(c *balancedCloud, name, baselineName, id string, open int) {
	baseline := l.timeStorm(c, id, open)
	if baseline.failed > 0 {
		l.Fatalf("%s: %g downloads failed", baselineName, baseline.failed)
	}
	l.reportValue(baselineName+": duration", baseline.seconds, "s", noGoal)
	blocked := c.machines[open:]
	for _, rule := range []testenv.FirewallRule{testenv.Refuse, testenv.Drop} {
		l.restartNewNodes(c, len(c.nodes))
		unblock := c.lan.Block(rule, blocked...)
		s := l.timeStorm(c, id, open)
		unblock()
		row, maxLonger, maxDelayed := "closed ports on "+name, 5.0, noGoal
		if rule == testenv.Drop {
			row, maxLonger, maxDelayed = "dropped packets to "+name, noGoal, float64(len(blocked))
		}
		l.reportValue(row+": failed downloads", s.failed, "", 0)
		l.reportValue(row+": clients that had to repeat", s.repeated, "", maxDelayed)
		l.reportValue(row+": longer than with "+baselineName, s.seconds-baseline.seconds, "s", maxLonger)
	}
}

// stormOutcome has the duration of a storm, and numbers of its clients.
type stormOutcome struct{ seconds, failed, repeated float64 }

// timeStorm starts all clients at once. Only the first open nodes may get direct downloads.
func (l *workload) timeStorm(c *balancedCloud, id string, open int) (s stormOutcome) {
	clients := l.startStockClients(testenv.NewestGlance, c.lan.Namespace, c.endpoint(glimpsePort), id, balancerClients)
	begin := time.Now()
	all, err := clients.download(0)
	l.check(err)
	s.seconds = time.Since(begin).Seconds()
	for _, r := range all {
		if r.Error != "" {
			s.failed++
		}
		if r.Attempts > 1 {
			s.repeated++
		}
	}
	if sent := l.directBytes(c.nodes[open:]); sent > 0 {
		l.Fatalf("the clients have received %g bytes from nodes that they should not reach", sent)
	}
	return s
}
