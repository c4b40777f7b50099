package main

import (
	"math/rand/v2"
	"os"
	"path/filepath"
)

// bootDisk has for each block how many bytes of each line are random. The other bytes are zeros. The numbers let the data
// compress as well as that of a Debian guest: the touched blocks to 45 %, and all together to 33 %.
type bootDisk [bootDiskSize / bootBlock]byte

const (
	bootLine      = 64
	touchedRandom = 28
	otherRandom   = 16
	regionBlocks  = 64 // 4 MiB
)

// fill gives data to the empty blocks that choose selects, until the disk has this many bytes of data.
func (d *bootDisk) fill(size int, random byte, choose func(block int) bool) {
	left := size / bootBlock
	for _, n := range d {
		if n > 0 {
			left--
		}
	}
	for i := 0; i < len(d) && left > 0; i++ {
		if d[i] == 0 && choose(i) {
			d[i] = random
			left--
		}
	}
}

func (b *boots) newDisk() *bootDisk {
	d := new(bootDisk)
	for _, block := range b.touched {
		d[block] = touchedRandom
	}
	return d
}

// fillSmallDisk returns a disk with as much data as that of the recorded guest.
func (b *boots) fillSmallDisk() *bootDisk {
	d := b.newDisk()
	d.fill(646_000_000, otherRandom, func(i int) bool { return i/regionBlocks%8 == 0 })
	return d
}

// fillUsualDisk returns a disk with 2 GiB of data. The neighbours of the touched blocks are like these blocks, so that
// a wrong guess of the read-ahead has its full cost.
func (b *boots) fillUsualDisk() *bootDisk {
	d, isTouched := b.newDisk(), map[int]bool{}
	for _, block := range b.touched {
		isTouched[int(block)/regionBlocks] = true
	}
	d.fill(2<<30, touchedRandom, func(i int) bool { return isTouched[i/regionBlocks] })
	d.fill(2<<30, otherRandom, func(i int) bool { return i/regionBlocks%2 == 0 })
	return d
}

// writeImage writes a disk as a raw file and as a compressed qcow2 file.
func (b *boots) writeImage(d *bootDisk) (raw, qcow2 string) {
	raw, qcow2 = filepath.Join(b.TempDir(), "disk.raw"), filepath.Join(b.TempDir(), "disk.qcow2")
	f, err := os.Create(raw)
	b.check(err)
	defer f.Close()
	b.check(f.Truncate(bootDiskSize))
	source := rand.NewChaCha8([32]byte{})
	block := make([]byte, bootBlock)
	for i, random := range d {
		if random == 0 {
			continue
		}
		clear(block)
		for at := 0; at < len(block); at += bootLine {
			_, _ = source.Read(block[at:][:random]) // never fails
		}
		_, err := f.WriteAt(block, int64(i)*bootBlock)
		b.check(err)
	}
	b.check(f.Close())
	b.run("qemu-img", "convert", "-c", "-W", "-O", "qcow2", raw, qcow2)
	return raw, qcow2
}
