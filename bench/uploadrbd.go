package main

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"glimpse/bench/testenv"
)

// runUploadRBD measures how long it takes until guests can clone a qcow2 image in Ceph.
func runUploadRBD(l *workload) error {
	l.describe("A user has a compressed qcow2 image, and guests must be able to clone it in Ceph. A client uploads it to a node with store_as: raw, compared with qemu-img convert, which writes to Ceph directly, and with qemu-img convert to a file and rbd import. Half of the disk has programs and libraries, and the rest is empty. The CPU time is that of the node, or of the commands.")
	l.explainMisses("The node, the client and Ceph share the cores, which are idle for a sixth of the time. In a profile on a Xeon, MD5 and " +
		"SHA-512 of the disk and its holes have 46 % of the node's CPU time. The other programs compute no hash. With " +
		"hash_after_upload, decompression has 41 %, the first use of memory 13 %, and the digests of the chunks 7 %.")
	testenv.Need(l, "qemu-img", "rbd")
	l.size, l.rounds = l.size/4, min(l.rounds, 3) // each variant needs seconds
	disk, file, out := filepath.Join(l.TempDir(), "disk"), filepath.Join(l.TempDir(), "image"), filepath.Join(l.TempDir(), "out")
	if err := copySystemFiles(disk, l.size); err != nil {
		return err
	}
	if err := os.Truncate(disk, 2*l.size); err != nil {
		return err
	}
	if b, err := exec.CommandContext(l.ctx, "qemu-img", "convert", "-c", "-O", "qcow2", disk, file).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, b)
	}
	c := testenv.Ceph(l)
	with := *l
	with.binary = l.cephBinary()
	sets := []string{"stores.ceph.type=rbd", "stores.ceph.conf=" + c.Conf, "stores.ceph.pool=" + c.Pool, "stores.ceph.user=" + c.User, "stores.ceph.store_as=raw", "stores.ceph.cache=off", "default_store=ceph"}
	g := with.startNode("", sets...)
	later := &lateHashes{glimpse: with.startNode("", append(sets, "api.hash_after_upload=true")...)}
	sha256 := with.startNode("", append(sets, "api.hashing_algorithm=sha256")...)
	var id string
	var from *glimpse
	clean := func() error { // the cluster keeps its data in memory
		if err := later.wait(l.ctx); err != nil {
			return err
		}
		if from != nil {
			if err := from.remove(l.ctx, id); err != nil {
				return err
			}
			from = nil
		}
		_ = exec.CommandContext(l.ctx, "rbd", "-c", c.Conf, "rm", "--no-progress", c.Pool+"/converted").Run() // it may not exist
		return nil
	}
	again := func(g *glimpse) func() error {
		return func() (err error) {
			if err := clean(); err != nil {
				return err
			}
			from = g
			id, err = g.newImageOf(l.ctx, "qcow2")
			return err
		}
	}
	return l.compareVariants("GiB", float64(l.size)/(1<<30),
		variant{name: "qemu-img convert to a file, and rbd import", before: clean, command: []string{
			"sh", "-c", `qemu-img convert -O raw "$1" "$2" && rbd -c "$3" import --no-progress "$2" "$4"`, "sh", file, out, c.Conf, c.Pool + "/converted",
		}},
		variant{name: "qemu-img convert into Ceph", before: clean, command: []string{"qemu-img", "convert", "-O", "raw", file, "rbd:" + c.Pool + "/converted:conf=" + c.Conf}},
		variant{name: "glimpse", goal: "wall 1", server: g, before: again(g), do: func() error { return uploadBody(l.ctx, g.file(id), file) }},
		variant{name: "glimpse, hashing_algorithm: sha256", server: sha256, before: again(sha256), do: func() error { return uploadBody(l.ctx, sha256.file(id), file) }},
		variant{name: "glimpse, hash_after_upload", goal: "wall 1", server: later, before: again(later.glimpse), do: func() error { return later.upload(l.ctx, id, file) }})
}

// copySystemFiles fills a file with the programs and libraries of this machine, which compress like those of a
// guest.
func copySystemFiles(name string, size int64) error {
	to, err := os.Create(name)
	if err != nil {
		return err
	}
	defer to.Close()
	for left := size; left > 0; {
		before := left
		err := filepath.WalkDir("/usr", func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			if left == 0 {
				return fs.SkipAll
			}
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			n, err := io.Copy(to, io.LimitReader(f, left))
			left -= n
			return err
		})
		if err != nil {
			return err
		}
		if left == before {
			return fmt.Errorf("/usr has no data")
		}
	}
	return to.Close()
}
