package main

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"glimpse/bench/testenv"
)

// runUpload measures the upload of an image of twice the usual size, compared with Glance and with its hashes alone.
func runUpload(l *workload) error {
	l.describe("A client uploads an image, compared with the same upload to Glance. The row glimpse is the node of `make run`. An " +
		"upload has two upper bounds: the rate at which `openssl` computes its MD5 and SHA-512 at the same time, from data in memory, " +
		"and the best rate at which `dd` writes and syncs the image.")
	l.explainMisses("The goal needs more than two cores. In a profile, SHA-512 has 43 % of the node's CPU time and MD5 35 %. The digests of the " +
		"chunks have 10 %, and the connection 5 %. Two cores that are never idle would reach about 0.7 of openssl's rate with this " +
		"work, and they are idle for a sixth of the time.")
	image := l.newImageFile(2 * l.size)
	gib := float64(2*l.size) / (1 << 30)
	l.rounds = min(l.rounds, 3) // a round writes five times the image
	g, inMemory := l.startNode(""), l.startNodeInMemory()
	later := &lateHashes{glimpse: l.startNode("", "api.hash_after_upload=true")}
	dsn := testenv.MariaDB(l)
	testenv.NewestGlance.CreateTables(l, dsn)
	glance := l.startGlance(dsn, l.TempDir())

	var hashRates, diskRates []float64
	all := []variant{
		later.variant(l, "glance-api", "", glance, image),
		later.variant(l, "glimpse", "cpu 0.85", g, image),
		later.variant(l, "glimpse, hash_after_upload", "wall 0.5", later.glimpse, image),
		later.variant(l, "glimpse, folder in memory", "", inMemory, image),
	}
	for i, v := range all {
		all[i].before = func() error {
			err := v.before()
			syscall.Sync()     // Glance leaves its file in the page cache, and the disk would write it during the next upload
			if v.server == g { // in each round, because the speed of a virtual machine changes
				diskRates = append(diskRates, gib/l.timeDirectCopy(image).Seconds())
				hashRates = append(hashRates, l.measureHashRate())
			}
			return err
		}
	}
	l.check(l.compareVariants("GiB", gib, all...))
	variants := l.result.Comparisons[len(l.result.Comparisons)-1].Variants
	hashes, disk := median(hashRates), slices.Max(diskRates)
	l.reportPeer("MD5 and SHA-512 in openssl", hashes, "GiB/s")
	l.reportPeer("the disk alone", disk, "GiB/s")
	l.reportRate("glimpse, compared with the lower of these bounds", variants[1].Rate/min(hashes, disk), "", 0.8)
	l.reportRate("folder in memory, compared with openssl", variants[3].Rate/hashes, "", noGoal)
	return nil
}

// startNodeInMemory starts a node that no disk slows down. It needs CPU time for the pages of its files instead.
func (l *workload) startNodeInMemory() *glimpse {
	dir, err := os.MkdirTemp("/dev/shm", "glimpse-bench-")
	l.check(err)
	l.Cleanup(func() { _ = os.RemoveAll(dir) })
	g := l.newNode()
	g.dir = dir
	l.check(g.restart(l.ctx))
	return g
}

// measureHashRate runs MD5 and SHA-512 at the same time, and returns the GiB per second of the slower one.
func (l *workload) measureHashRate() float64 {
	commands, outputs := []*exec.Cmd{}, []*strings.Builder{}
	for _, name := range []string{"md5", "sha512"} {
		cmd := exec.CommandContext(l.ctx, "openssl", "speed", "-mr", "-elapsed", "-seconds", "1", "-bytes", "1048576", "-evp", name)
		out := new(strings.Builder)
		cmd.Stdout = out
		l.check(cmd.Start())
		commands, outputs = append(commands, cmd), append(outputs, out)
	}
	slowest := math.Inf(1)
	for i, cmd := range commands {
		l.check(cmd.Wait())
		out := strings.TrimSpace(outputs[i].String()) // ends like +F:25:md5:606076930.00, in bytes per second
		rate, err := strconv.ParseFloat(out[strings.LastIndex(out, ":")+1:], 64)
		if err != nil {
			l.check(fmt.Errorf("openssl speed prints no rate: %q", out))
		}
		slowest = min(slowest, rate)
	}
	return slowest / (1 << 30)
}

// timeDirectCopy writes a copy of a file as the file store does: without the page cache, and with a sync at the end.
func (l *workload) timeDirectCopy(file string) time.Duration {
	to := filepath.Join(l.TempDir(), "copy")
	begin := time.Now()
	l.run("dd", "if="+file, "of="+to, "bs=4M", "oflag=direct", "conv=fsync", "status=none")
	took := time.Since(begin)
	l.check(os.Remove(to))
	return took
}
