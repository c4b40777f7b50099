package main

import (
	"fmt"
	"net/http"
	"os/exec"
	"time"

	"glimpse/bench/testenv"
)

// runSlowCeph compares a node with Glance and with rbd export. All three read the same RBD image.
func runSlowCeph(l *workload) error {
	const latency = 10 * time.Millisecond
	l.size, l.binary = 2*l.size, l.cephBinary()
	l.describe(fmt.Sprintf("A client downloads an uncached image of %d MiB from Ceph, through a node or through "+
		"Glance. A proxy in front of Ceph delays each request by 0 or %d ms. A share is the node's rate divided by "+
		"that of `rbd export`, which neither checks nor keeps the data.", l.size>>20, latency.Milliseconds()))
	l.explainMisses("Two cores are the limit, not the delay. Ceph, the node and the client share them, and the node " +
		"also checks the data, caches it and sends it on.")
	s, c := l.startSlowCeph(storeSpeed{0, unlimited, unlimited})
	dsn := testenv.MariaDB(l)
	testenv.NewestGlance.CreateTables(l, dsn)
	g := s.newStoreNode("registry.url=" + dsn)
	l.run(l.binary, g.arguments("db", "sync")...)
	l.check(g.restart(l.ctx))
	id := l.uploadFile(g, l.newImageFile(l.size))
	glance := l.glanceOf(testenv.NewestGlance.Start(l, dsn, l.TempDir(),
		"[DEFAULT]", "enabled_backends = slow:rbd", "[glance_store]", "default_backend = slow",
		"[slow]", "rbd_store_ceph_conf = "+c.Conf, "rbd_store_pool = "+c.Pool, "rbd_store_user = "+c.User))
	l.check(glance.request(l.ctx, http.MethodGet, "/v2/images/"+id, "")) // the first request loads code

	from := func(g *glimpse) func() { return func() { l.check(download(l.ctx, g.file(id), l.size)) } }
	for _, row := range []struct {
		delay time.Duration
		goal  float64
	}{{0, noGoal}, {latency, shareGoal}} {
		s.proxy.setDelay(row.delay)
		prefix := fmt.Sprintf("%d ms, ", row.delay.Milliseconds())
		s.repeat(func() {
			g.stop() // the writes to its disk cache would slow the other programs down
			control := s.measurePeer(prefix+"rbd export", func() {
				l.check(exec.CommandContext(l.ctx, "rbd", "-c", c.Conf, "export", c.Pool+"/"+id+"@snap", "-").Run())
			})
			peer, own := s.measurePeer(prefix+"Glance", from(glance)), 0.0
			l.check(g.restartCold(l.ctx))
			s.measureRead(prefix+"download", control, row.goal, func() { own = s.rateOf(from(g)) })
			s.note(value{Name: prefix + "compared with Glance", Number: own / peer, Goal: noGoal, AtLeast: true})
		})
	}
	return nil
}
