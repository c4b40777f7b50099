package main

import (
	"compress/gzip"
	"context"
	"crypto/sha1"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// recordedBoot contains the reads of a Debian 12 guest (cloud kernel, systemd, cloud-init, sshd) from
// its disk of 4 GiB until multi-user.target. Each line has the distance from the end of the previous
// read, and the length, in sectors of 512 bytes.
//
//go:embed testdata/boot-reads.gz
var recordedBoot string

const (
	bootDiskSize = 4 << 30
	bootBlock    = 64 << 10
	networkDelay = 150 * time.Microsecond // in each direction
)

type diskRead struct{ off, n int64 }

// readRecordedBoot returns the reads, and the blocks that they touch, in the order of the first read.
func readRecordedBoot() (reads []diskRead, blocks []uint32, err error) {
	in, err := gzip.NewReader(strings.NewReader(recordedBoot))
	if err != nil {
		return nil, nil, err
	}
	touched := map[int64]bool{}
	for at := int64(0); ; {
		var skip, n int64
		if _, err := fmt.Fscanln(in, &skip, &n); errors.Is(err, io.EOF) {
			return reads, blocks, nil
		} else if err != nil {
			return nil, nil, err
		}
		r := diskRead{at + skip*512, n * 512}
		at = r.off + r.n
		reads = append(reads, r)
		for b := r.off / bootBlock; b*bootBlock < at; b++ {
			if !touched[b] {
				touched[b] = true
				blocks = append(blocks, uint32(b))
			}
		}
	}
}

// runBoot measures how long a guest waits for its disk when it boots on a host without the image.
func runBoot(l *workload) error {
	l.describe("A guest boots on a host that does not have the image. qemu reads what a Debian guest has read in a recorded boot, " +
		"one read after the other, from `glimpse attach` or from Nova's image cache under `glimpse mount`. The disk has 646 MB of data. " +
		"Later boots run on other hosts, and the node has compressed their blocks before. The alternative is to download the image as a " +
		"compressed qcow2 file and to convert it, before the guest starts. " + headStartMeaning)
	l.explainMisses(firstBootMisses)
	b := l.newBoots()
	raw, qcow2 := b.writeImage(b.fillSmallDisk())
	if l.kinds.MatchString("raw") {
		b.measureFirst("raw, ", l.push(b.node, raw))
	}
	if l.kinds.MatchString("qcow2") {
		id := l.push(b.node, qcow2)
		b.measureFirst("qcow2, ", id)
		b.measureLater("qcow2, ", "later boot", id, l.attach)
		b.measureLater("qcow2, ", "later boot with glimpse mount", id, l.mount)
		b.measureDownload("qcow2, ", id)
	}
	b.node.stop()
	l.measureLargeDisk()
	return nil
}

// runBoot2GiB is runBoot for an image of today's usual size.
func runBoot2GiB(l *workload) error {
	l.describe("The same boot from a compressed qcow2 image with 2 GiB of data. " +
		"All blocks near those that the guest reads have data, too. " +
		headStartMeaning)
	l.explainMisses(firstBootMisses)
	b := l.newBoots()
	_, qcow2 := b.writeImage(b.fillUsualDisk())
	id := l.push(b.node, qcow2)
	b.measureFirst("", id)
	b.measureLater("", "later boot", id, l.attach)
	b.measureDownload("", id)
	return nil
}

const firstBootMisses = "The guest reads one block after the other, so each request passes the guest, its host, the simulated link and the node in " +
	"turn. In a profile of the raw image at 1 Gbit/s, the cores are idle for 30 % of the time. The host uses 37 %, mostly to " +
	"store the blocks and to collect garbage. The node uses 18 %, mostly to compress and hash the blocks. On two " +
	"slower machines, a boot took twice as long as on the machine of this profile."

// boots are the boots of the recorded guest from one node.
type boots struct {
	*workload
	node     *glimpse
	networks []bootNetwork
	reads    []diskRead
	touched  []uint32 // blocks, in the order of their first read
}

type bootNetwork struct {
	*link
	name         string
	rounds       int     // of the first boot
	first, later float64 // goals in seconds
	firstData    float64 // goal in MB
}

func (l *workload) newBoots() *boots {
	b := &boots{workload: l, node: l.startNode("", "stores.main.cache=on", "cache.disk.size=8GiB")}
	var err error
	b.reads, b.touched, err = readRecordedBoot()
	l.check(err)
	address := strings.TrimPrefix(b.node.url(""), "http://")
	b.networks = []bootNetwork{
		{l.link(address, 125e6, networkDelay), "1 Gbit/s", 3, 2, 2, noGoal},
		{l.link(address, 12.5e6, networkDelay), "100 Mbit/s", 1, 17, 6, 60},
	}
	return b
}

// boot returns the seconds of a boot on a new host, and the MB that the host has received.
func (b *boots) boot(n bootNetwork, id string, open func(endpoint, id string) (disk string, stop func())) (seconds, data float64) {
	before := n.received.Load()
	took := b.bootGuest(func() (string, func()) { return open("http://"+n.addr, id) }, b.reads)
	return took.Seconds(), float64(n.received.Load()-before) / 1e6
}

// measureFirst measures boots without a read order, from a node that has the image but has encoded none of its blocks.
func (b *boots) measureFirst(prefix, id string) {
	for _, n := range b.networks {
		seconds, data := make([]float64, n.rounds), make([]float64, n.rounds)
		for i := range n.rounds {
			b.restartWithImage(id)
			seconds[i] = b.bootWithHeadStart(b.node, "http://"+n.addr, id)
		}
		b.reportValue(prefix+n.name+", first boot with a head start", median(seconds), "s", noGoal)
		for i := range n.rounds {
			b.restartWithImage(id)
			seconds[i], data[i] = b.boot(n, id, b.attach)
		}
		b.reportValue(prefix+n.name+", first boot", median(seconds), "s", n.first)
		b.reportValue(prefix+n.name+", first boot, data on the network", median(data), "MB", n.firstData)
	}
}

func (b *boots) restartWithImage(id string) {
	b.check(b.node.restart(b.ctx))
	for range 2 { // the second download fills the memory, as the upload did
		b.run("curl", "-sSf", "-o", os.DevNull, b.node.file(id))
	}
}

func (b *boots) measureLater(prefix, name, id string, open func(endpoint, id string) (disk string, stop func())) {
	b.check(b.saveReadOrder(b.node, id, b.touched))
	for _, n := range b.networks {
		seconds, _ := b.boot(n, id, open)
		b.reportValue(prefix+n.name+", "+name, seconds, "s", n.later)
	}
}

// measureDownload measures the download and conversion that a host without instant boot needs before a guest starts.
func (b *boots) measureDownload(prefix, id string) {
	for _, n := range b.networks {
		dir := b.TempDir()
		begin := time.Now()
		b.run("curl", "-sSf", "-o", dir+"/image", "http://"+n.addr+"/v2/images/"+id+"/file")
		b.run("qemu-img", "convert", "-O", "raw", dir+"/image", dir+"/disk")
		b.reportValue(prefix+n.name+", download and conversion", time.Since(begin).Seconds(), "s", noGoal)
		b.check(os.RemoveAll(dir))
	}
}

// saveReadOrder reports the order of reads in a boot, as a host does some minutes after the boot.
func (l *workload) saveReadOrder(g *glimpse, id string, blocks []uint32) error {
	b, err := binary.Append(nil, binary.LittleEndian, blocks)
	l.check(err)
	file := filepath.Join(l.TempDir(), "order")
	l.check(os.WriteFile(file, b, 0o600))
	return uploadBody(l.ctx, g.url("/glimpse/v1/images/"+id+"/read-order"), file)
}

// bootGuest opens a disk on a new host and replays the reads. Like Nova's guests, it does not use the page
// cache.
func (l *workload) bootGuest(open func() (disk string, stop func()), reads []diskRead) time.Duration {
	begin := time.Now()
	disk, stop := open()
	defer stop()
	args := []string{"-r", "-n", "-f", "raw"}
	for _, r := range reads {
		args = append(args, "-c", fmt.Sprintf("read -q %d %d", r.off, r.n))
	}
	l.run("qemu-io", append(args, disk)...)
	return time.Since(begin)
}

// attach starts `glimpse attach` with an empty folder. It returns the disk's name for qemu. stop kills the process,
// which would otherwise report the read order: the next first boot would then be no first boot.
func (l *workload) attach(endpoint, id string) (disk string, stop func()) {
	disk, p := l.startAttach(endpoint, id)
	return disk, p.kill
}

func (l *workload) startAttach(endpoint, id string) (disk string, p *process) {
	dir := l.TempDir()
	socket := filepath.Join(dir, "socket")
	return "nbd+unix:///?socket=" + socket, l.startHost(dir, socket, "attach", "--endpoint", endpoint, "--folder", filepath.Join(dir, "disk"), "--socket", socket, id)
}

// mount starts `glimpse mount` with an empty folder. It returns the disk's name for qemu.
func (l *workload) mount(endpoint, id string) (disk string, stop func()) {
	dir := l.TempDir()
	images := filepath.Join(dir, "_base")
	l.check(os.Mkdir(images, 0o755))
	disk = filepath.Join(images, fmt.Sprintf("%x", sha1.Sum([]byte(id))))
	return disk, l.startHost(dir, disk, "mount", "--endpoint", endpoint, "--data", filepath.Join(dir, "disks"), images).stop
}

// startHost starts a command of Glimpse, and waits until a file exists.
func (l *workload) startHost(dir, file string, command ...string) *process {
	p, err := start(dir, l.binary, command...)
	l.check(err)
	l.Cleanup(p.stop)
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	err = poll(ctx, time.Millisecond, func() (bool, error) {
		_, err := os.Stat(file)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return true, err
	})
	if err != nil {
		l.Fatalf("glimpse %s: %w: %s", command[0], err, readText(filepath.Join(dir, filepath.Base(l.binary)+".log")))
	}
	return p
}

// measureLargeDisk measures how soon qemu can use a large image.
func (l *workload) measureLargeDisk() {
	g := l.startNode("", "stores.main.cache=on")
	id := l.addSparseImage(g, 100<<30)
	k := l.link(strings.TrimPrefix(g.url(""), "http://"), 125e6, networkDelay)
	begin := time.Now()
	disk, stop := l.attach("http://"+k.addr, id)
	defer stop()
	overlay := filepath.Join(l.TempDir(), "guest.qcow2")
	l.run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", disk, overlay)
	l.run("qemu-io", "-c", "read 0 512", overlay)
	l.reportValue("image of 100 GiB, 1 Gbit/s, first sector", time.Since(begin).Seconds(), "s", 2)
	l.reportValue("image of 100 GiB, data on the network", float64(k.received.Load())/(1<<20), "MiB", 2)
}
