package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// The parts of the workload transfer compare commands with the plain tools that a user would run instead. Most parts
// have one round, because a slow link, a slow store or the number of bytes decides.
const transferGroup = "transfer"

const (
	officeRate = 50e6 / 8 // bytes per second
	// plainClients is the number of requests that a peer sends at once. It is also the default of rclone.
	plainClients = 4
)

// reportBeside reports a number, and its ratio to the peer's number.
func (l *workload) reportBeside(name string, number float64, unit string, peer, goal float64) {
	l.reportValue(name, number, unit, noGoal)
	l.reportValue(name+", ratio", number/peer, "", goal)
}

func secondsOf(work func()) float64 {
	begin := time.Now()
	work()
	return time.Since(begin).Seconds()
}

// timeCommand returns the seconds of a command of glimpse.
func (l *workload) timeCommand(args ...string) float64 {
	return secondsOf(func() { l.run(l.binary, args...) })
}

// timePlainClients reports and returns the seconds in which plainClients clients do n jobs.
func (l *workload) timePlainClients(name string, n int, job func(i int) error) float64 {
	var all errgroup.Group
	all.SetLimit(plainClients)
	took := secondsOf(func() {
		for i := range n {
			all.Go(func() error { return job(i) })
		}
		l.check(all.Wait())
	})
	l.reportPeer(name, took, "s")
	return took
}

// farNode is a node whose clients use a link.
type farNode struct {
	*glimpse // without the link
	link     *link
	endpoint string
}

func (l *workload) startFarNode(rate float64, delay time.Duration, sets ...string) farNode {
	g := l.newNode(sets...)
	k := l.link(fmt.Sprint("127.0.0.1:", g.api), rate, delay)
	g.sets = append(g.sets, "cluster.advertise.api="+k.addr) // no client may bypass the link
	l.check(g.restart(l.ctx))
	return farNode{g, k, "http://" + k.addr}
}

// takeMiB returns the traffic in both directions since its last call.
func (n farNode) takeMiB() float64 {
	return float64(n.link.sent.Swap(0)+n.link.received.Swap(0)) / (1 << 20)
}

func (l *workload) newSparseDisk() (file, meaning string) {
	size := l.size * 3 / 16
	return l.newRawDisk(size), fmt.Sprintf("a raw disk of %d MiB over 50 Mbit/s. Five sixths of the disk are zeros, "+
		"and the rest shrinks to a third.", size>>20)
}

func runTransferPush(l *workload) error {
	disk, meaning := l.newSparseDisk()
	l.describe("The commands push and replicate send " + meaning + " The peer is the output of `zstd -1`.")
	l.explainMisses("A download begins without compression, so that a fast link loses nothing. The first chunk " +
		"of 4 MiB therefore travels plain, once for each source node, whatever the size of the disk.")
	peer := float64(len(l.run("zstd", "-1", "-c", disk))) / (1 << 20)
	l.reportPeer("zstd -1", peer, "MiB")
	from, to := l.startFarNode(officeRate, 0), l.startFarNode(officeRate, 0)
	l.run(l.binary, "push", "-q", "--endpoint", from.endpoint, disk)
	l.reportBeside("push", from.takeMiB(), "MiB", peer, 1.15)
	l.run(l.binary, "replicate", "copy", "-q", "--from", from.endpoint, "--to", to.endpoint)
	l.reportBeside("replicate, source", from.takeMiB(), "MiB", peer, 1.15)
	l.reportBeside("replicate, target", to.takeMiB(), "MiB", peer, 1.15)
	l.run("xz", "-1", disk)
	l.run(l.binary, "push", "-q", "--endpoint", from.endpoint, disk+".xz")
	l.reportBeside("push of the disk as .xz", from.takeMiB(), "MiB", peer, 1.15)
	return nil
}

func runTransferGlance(l *workload) error {
	disk, meaning := l.newSparseDisk()
	l.describe("glimpse push uploads " + meaning + " Glance takes only plain data.")
	dsn := testenv.MariaDB(l)
	testenv.NewestGlance.CreateTables(l, dsn)
	glance := l.link(strings.TrimPrefix(l.startGlance(dsn, l.TempDir()).base, "http://"), officeRate, 0)
	peer := l.timeCommand("push", "-q", "--endpoint", "http://"+glance.addr, disk)
	l.reportPeer("Glance", peer, "s")
	node := l.startFarNode(officeRate, 0)
	l.reportBeside("Glimpse", l.timeCommand("push", "-q", "--endpoint", node.endpoint, disk), "s", peer, 0.2)
	return nil
}

func runTransferPull(l *workload) error {
	l.describe(fmt.Sprintf("A client writes the disk of a compressed qcow2 image to a file, over loopback. The disk "+
		"has %d MiB, of which a sixth is data. The node has just started. The results are the CPU times of the "+
		"client and the node together.", l.size>>20))
	l.explainMisses("The node and the client each hash every block, and the peer checks nothing. In a profile, a " +
		"quarter of the node's time goes to the new memory of its cache, from which other clients get decoded blocks.")
	disk, dir, g := l.newRawDisk(l.size), l.TempDir(), l.startNode("")
	file, out := filepath.Join(dir, "disk.qcow2"), filepath.Join(dir, "out")
	l.run("qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", disk, file)
	id := l.push(g, file)
	cpuOf := func(command ...string) float64 {
		l.check(g.restartCold(l.ctx))
		var client measurement
		node, err := measureServer(g, func() (err error) { client, err = measureCommand(l, command); return err })
		l.check(err)
		l.run("cmp", disk, out)
		l.check(os.Remove(out))
		return node.cpu + client.cpu
	}
	var peer, pull []float64
	for range l.rounds {
		const script = `curl -sSf -o "$1" "$0" && qemu-img convert -O raw "$1" "$2" && rm "$1"`
		peer = append(peer, cpuOf("sh", "-c", script, g.file(id), file, out))
		pull = append(pull, cpuOf(l.binary, "pull", "-q", "--raw", "--endpoint", g.url(""), id, out))
	}
	l.reportPeer("curl and qemu-img", median(peer), "s")
	l.reportBeside("first pull --raw", median(pull), "s", median(peer), 1.3)
	return nil
}

func runTransferList(l *workload) error {
	l.describe(fmt.Sprintf("A client lists the 5 newest of %d images. The results are the traffic.", l.images/20))
	dsn := testenv.MariaDB(l)
	n := l.startFarNode(unlimited, 0, "registry.url="+dsn)
	n.stop()
	l.fillRegistry(n.glimpse, dsn, l.images/20)
	l.check(n.restart(l.ctx))
	l.run("curl", "-sSf", n.endpoint+"/v2/images?limit=5&sort=created_at:desc")
	peer := n.takeMiB() * 1024
	l.reportPeer("curl", peer, "KiB")
	l.run(l.binary, "image", "list", "--sort", "created", "--limit", "5", "--endpoint", n.endpoint)
	l.reportBeside("image list", n.takeMiB()*1024, "KiB", peer, 3)
	return nil
}

func runTransferReplicate(l *workload) error {
	const images, size, delay = 60, 64 << 10, 10 * time.Millisecond
	l.describe(fmt.Sprintf("A client copies %d images of %d KiB between two nodes, with a round trip of %v to each. "+
		"For each image, the plain clients download the data, create a record, and upload the data.",
		images, size>>10, 2*delay))
	from, file := l.startFarNode(unlimited, delay), l.newImageFile(size)
	var ids []string
	for i := range images { // different names, because images of one name keep their order
		record := map[string]string{"name": fmt.Sprint("image", i), "disk_format": "raw", "container_format": "bare"}
		answer, err := from.send(l.ctx, http.MethodPost, from.url("/v2/images"), record)
		l.check(err)
		var m imageRecord
		l.check(json.Unmarshal(answer, &m))
		l.check(uploadBody(l.ctx, from.file(m.ID), file))
		ids = append(ids, m.ID)
	}
	source, target := &glimpse{base: from.endpoint}, &glimpse{base: l.startFarNode(unlimited, delay).endpoint}
	peer := l.timePlainClients("4 plain clients", images, func(i int) error {
		if err := getOK(l.ctx, recordClient, source.file(ids[i])); err != nil {
			return err
		}
		id, err := target.newImage(l.ctx)
		if err != nil {
			return err
		}
		return uploadBody(l.ctx, target.file(id), file)
	})
	to := l.startFarNode(unlimited, delay)
	took := l.timeCommand("replicate", "copy", "-q", "--from", from.endpoint, "--to", to.endpoint)
	l.reportBeside("replicate copy", took, "s", peer, 1.2)
	return nil
}
