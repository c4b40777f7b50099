package main

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// The parts of the workload slow-store measure images that only a slow store has.
const slowStoreGroup = "slow-store"

var (
	// slowRequests is slower than real stores, so that two cores are not the limit.
	slowRequests = storeSpeed{250 * time.Millisecond, 5e6, unlimited}
	amazonS3     = storeSpeed{100 * time.Millisecond, 85e6, unlimited}
	narrowStore  = storeSpeed{10 * time.Millisecond, unlimited, 50e6}
)

const shareGoal = 0.7

func runSlowS3(l *workload) error {
	l.size *= 2
	l.describe(fmt.Sprintf("An S3 server %v. A share is a rate divided by that of the control, which moves the same "+
		"%d MiB with %d requests at once. Nodes have 2 GiB of memory cache, and begin with empty caches. In the "+
		"storm, each of four nodes has one client. Copies go to a folder. The times include the wait in the queues.",
		slowRequests, l.size>>20, controlRequests))
	l.explainMisses("A new node begins an upload with four parts at once, and needs two rounds to reach 32. From " +
		"then on, the hashes of the node and the server share two cores. About 4 s pass after the last part.")
	s, file := l.startSlowS3(slowRequests), l.newImageFile(l.size)
	s.repeat(func() {
		nodes, id, control := s.measureTransfers(file, 0.8)
		s.measureCopies(nodes[0], id, control)
		s.measureStorm(nodes, id, control)
	})
	return nil
}

func runSlowSwift(l *workload) error {
	l.size *= 2
	l.describe(fmt.Sprintf("The transfers of slow-store-s3 with a Swift that %v.", slowRequests))
	l.explainMisses("The upload has only 16 segments, and each takes as long as the whole control. A node receives a " +
		"segment before it sends it, and a new node begins with one at a time. Smaller segments are faster.")
	s, file := l.startSlowSwift(slowRequests), l.newImageFile(l.size)
	s.repeat(func() { s.measureStorm(s.measureTransfers(file, shareGoal)) })
	return nil
}

// measureTransfers uploads and downloads a file with the first node of a new cluster. The other nodes don't run yet.
func (s *slowStore) measureTransfers(file string, downloadGoal float64) (nodes []*glimpse, id string, reads float64) {
	dsn, folder, first := testenv.MariaDB(s), s.TempDir(), ""
	for i := range 4 {
		sets := testenv.MemberSettings(s, fmt.Sprint("n", i+1), dsn, first, folder)
		if i == 0 {
			first = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		nodes = append(nodes, s.newStoreNode(sets...))
	}
	writes, reads := s.measureControl(file)
	s.check(nodes[0].restart(s.ctx))
	s.measureShare("upload", writes, shareGoal, func() { id = s.uploadFile(nodes[0], file) })
	s.measureDownload(nodes[0], id, reads, downloadGoal)
	return nodes, id, reads
}

// measureStorm starts the nodes, and removes them after the storm.
func (s *slowStore) measureStorm(nodes []*glimpse, id string, control float64) {
	for _, g := range nodes {
		s.check(g.restartCold(s.ctx))
	}
	s.check((&stormCluster{nodes: nodes}).waitForMembers(s.ctx))
	var all errgroup.Group
	s.measureRead("storm", control, shareGoal, func() {
		for _, g := range nodes {
			all.Go(func() error { return download(s.ctx, g.file(id), s.size) })
		}
		s.check(all.Wait())
	})
	for _, g := range nodes {
		all.Go(func() error { g.stop(); return os.RemoveAll(g.dir) })
	}
	s.check(all.Wait())
}

// waitUntilGone waits until the answer at a path lacks a text.
func (l *workload) waitUntilGone(g *glimpse, path, text string) {
	l.check(poll(l.ctx, 100*time.Millisecond, func() (bool, error) {
		answer, err := g.send(l.ctx, http.MethodGet, g.url(path), nil)
		return !bytes.Contains(answer, []byte(text)), err
	}))
}

// copyImage runs the import method copy-image, and also returns if the import fails.
func (s *slowStore) copyImage(g *glimpse, id, store string) {
	order := `{"method": {"name": "copy-image"}, "stores": ["` + store + `"]}`
	s.check(g.request(s.ctx, http.MethodPost, "/v2/images/"+id+"/import", order))
	s.waitUntilGone(g, "/v2/images/"+id, `"os_glance_import_task"`)
}

// measureCopies measures the reads that have no client.
func (s *slowStore) measureCopies(g *glimpse, id string, control float64) {
	removeCopy := func() { s.check(g.request(s.ctx, http.MethodDelete, "/v2/stores/main/"+id, "")) }

	s.check(g.restartCold(s.ctx))
	s.measureRead("cache queue", control, shareGoal, func() {
		s.run(s.binary, g.arguments("cache", "queue", id)...)
		s.waitUntilGone(g, "/v2/queued_images", id)
	})
	s.check(g.restartCold(s.ctx))
	s.measureRead("copy-image", control, shareGoal, func() { s.copyImage(g, id, "main") })
	removeCopy() // fails if the import has failed
	s.measureRead("store copy", control, shareGoal, func() {
		s.run(s.binary, g.arguments("store", "copy", "--to", "main", id)...)
	})
	removeCopy()
}

// startNodeWithImage starts a single node, and uploads random data.
func (s *slowStore) startNodeWithImage() (g *glimpse, id string) {
	g = s.newStoreNode()
	s.check(g.restart(s.ctx))
	return g, s.uploadFile(g, s.newImageFile(s.size))
}

func runNarrowStore(l *workload) error {
	l.describe(fmt.Sprintf("A client downloads an uncached image of %d MiB from an S3 server that sends %.0f MB/s "+
		"in total. The share is the part of this rate that the client gets. More requests at once don't help here.",
		l.size>>20, narrowStore.total/1e6))
	s := l.startSlowS3(narrowStore)
	g, id := s.startNodeWithImage()
	s.repeat(func() {
		most := s.measureDownload(g, id, narrowStore.total/1e6, 0.9)
		s.note(value{Name: "most requests at once", Number: most, Goal: noGoal})
	})
	return nil
}

func runSlowBoot(l *workload) error {
	l.describe(fmt.Sprintf("The first guest of the workload boot, if only an S3 server has the image. The server "+
		"%v. The control is the same boot from the node's cache. %s", amazonS3, headStartMeaning))
	l.explainMisses("The raw image has more data than the node gets from this store in 2 seconds. With a head start " +
		"of 3 seconds, the uncached boot waits no longer than the cached one.")
	s, b := l.startSlowS3(amazonS3), &boots{workload: l}
	var err error
	b.reads, b.touched, err = readRecordedBoot()
	l.check(err)
	raw, qcow2 := b.writeImage(b.fillSmallDisk())
	g := s.newStoreNode()
	l.check(g.restart(l.ctx))
	for _, image := range []struct{ kind, file string }{{"raw", raw}, {"qcow2", qcow2}} {
		if !l.kinds.MatchString(image.kind) {
			continue
		}
		id := l.push(g, image.file)
		compare := func(prefix string, goal float64, boot func() float64) {
			l.check(g.restartCold(l.ctx))
			uncached := boot()
			l.check(g.restartCold(l.ctx)) // the control must encode its blocks too
			l.run("curl", "-sSf", "-o", os.DevNull, g.file(id))
			cached := boot()
			s.note(value{Name: prefix + "uncached", Number: uncached, Unit: "s", Goal: noGoal})
			s.note(value{Name: prefix + "cached", Number: cached, Unit: "s", Goal: noGoal})
			s.note(value{Name: prefix + "ratio", Number: uncached / cached, Goal: goal})
		}
		s.repeat(func() {
			compare(image.kind+", head start, ", 1.3, func() float64 { return b.bootWithHeadStart(g, g.url(""), id) })
			compare(image.kind+", ", 3, func() float64 {
				return l.bootGuest(func() (string, func()) { return l.attach(g.url(""), id) }, b.reads).Seconds()
			})
		})
	}
	return nil
}

func runSlowGlance(l *workload) error {
	l.size, l.rounds = l.size/8, 1
	l.describe(fmt.Sprintf("A client downloads an image from Glance, once, with the store of slow-store-s3. The "+
		"image has only %d MiB, because Glance reads it with one request.", l.size>>20))
	s, dsn := l.startSlowS3(slowRequests), testenv.MariaDB(l)
	testenv.NewestGlance.CreateTables(l, dsn)
	options := append([]string{"[DEFAULT]", "enabled_backends = main:s3", "[main]"}, s.glance...)
	glance := &glimpse{base: testenv.NewestGlance.Start(l, dsn, l.TempDir(), options...).URL("")}
	id := l.uploadFile(glance, l.newImageFile(l.size))
	s.repeat(func() { s.measurePeer("download", func() { l.check(download(l.ctx, glance.file(id), l.size)) }) })
	return nil
}
