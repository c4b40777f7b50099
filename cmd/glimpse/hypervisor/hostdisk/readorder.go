package hostdisk

import (
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/proxy/formats/holes"
	"glimpse/registry"
)

const (
	// The read order is recorded until bootTime after the read of minBootBlocks. Nova reads fewer blocks
	// before it starts a guest.
	bootTime      = 3 * time.Minute
	minBootBlocks = 128
	// bootRegions is the number of regions of 4 MiB after which the reader counts as a guest. Programs that only
	// detect the format read the beginning and the end of a disk.
	bootRegions   = 4
	reportTimeout = 3 * time.Second
	// A sequential read fetches one block ahead for each readAheadShare blocks that guests have read directly before. In a
	// recorded boot of Debian, this saves 28 % of the requests, and 3 % of the data is fetched in vain.
	readAheadShare = 6
	// maxReadAhead is the read-ahead for programs that copy the disk.
	maxReadAhead = 64
	// minCopy is the number of consecutive blocks after which the reader counts as a program that copies the disk. Such a reader
	// gets read-ahead even if the read order of the boot is known.
	minCopy = 128
	// maxParallel is the number of blocks of data that a copy reads at the same time, in any order: qemu-img reads 8 times
	// 2 MiB.
	maxParallel = 256
	// neighbourhood is the number of aligned blocks that a first boot fetches together on a fast link. They are in one chunk
	// of a raw image. The recorded boot of Debian then needs a quarter of the requests, and up to 80 % more blocks.
	neighbourhood = 16
)

// history tells which blocks guests have read. Disk.mu guards it.
type history struct {
	touched []uint64 // one bit for each block; nil before the first read
	// order has the blocks in the order of their first read, until the boot ends.
	order    []uint32
	recorded bool
	ended    chan struct{} // ends the recording; nil if it is not running

	regions   int    // words of touched that are not 0
	bootBegan moment // at bootRegions
	announced moment // by Complete
	forecast  forecast
}

func (h *history) isTouched(b uint32) bool { return h.touched[b/64]&(1<<(b%64)) != 0 }

// noteRead records a read. The first read starts the read-ahead in the order of earlier boots.
func (d *Disk) noteRead(first, end uint32) {
	d.mu.Lock()
	h := &d.history
	begins := h.touched == nil
	if begins {
		h.touched = make([]uint64, d.file.blocks()/64+1)
		// After a restart of the process, the kernel does not read pages again that it still has.
		h.recorded = !d.created
	}
	for b := first; b < end; b++ {
		if h.isTouched(b) {
			continue
		}
		if h.touched[b/64] == 0 {
			if h.regions++; h.regions == bootRegions {
				h.bootBegan.setNow()
			}
		}
		h.touched[b/64] |= 1 << (b % 64)
		if !d.file.isHole(b) {
			h.forecast.note(b)
		}
		if !h.recorded && len(h.order) < registry.MaxReadOrder {
			h.order = append(h.order, b)
		}
	}
	var ended chan struct{}
	if !h.recorded && h.ended == nil && len(h.order) >= minBootBlocks {
		ended = make(chan struct{})
		h.ended = ended
	}
	d.mu.Unlock()
	if begins {
		d.askForHoles()
		d.start(d.followReadOrder)
	}
	if ended != nil {
		d.start(func() { d.recordBoot(ended) })
	}
}

// endBoot ends the recording, because a guest has stopped.
func (d *Disk) endBoot() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h := &d.history; h.ended != nil && !h.recorded {
		h.recorded = true
		close(h.ended)
	}
}

// predictReads returns how many blocks after a range a guest will probably read. isCopy reports that a program reads the
// whole disk.
func (d *Disk) predictReads(end uint32) (n uint32, isCopy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.history.touched == nil {
		return 0, false
	}
	const enough = 4 * maxReadAhead
	m := d.file.holes.Load()
	direct, run, gaps := 0, 0, 0 // blocks that were read directly before, those before a gap, and the number of gaps
	for at, seen := int64(end)-2, 0; at >= 0 && run < enough; at-- {
		if d.history.isTouched(uint32(at)) {
			run++
		} else if _, isHole := m.Find(uint32(at)); isHole { // a copy leaves out holes
			at = int64(m.Begin(uint32(at)))
			continue
		} else if seen > maxParallel {
			break
		} else {
			if gaps == 0 {
				direct = run
			}
			run, gaps = 0, gaps+1
		}
		seen++
	}
	if gaps == 0 {
		direct = run
	}
	switch {
	case run == enough:
		return maxReadAhead, true
	case d.history.forecast.expects(end-1) && direct < minCopy:
		return 0, false
	}
	return uint32(direct / readAheadShare), false
}

// addNeighbours adds the missing blocks around a block to a request, those after it first. It does so only on a fast link,
// where a request takes longer than these blocks, and only while no read order tells better. Blocks that can't be
// stored would be fetched with each of their neighbours again.
func (d *Disk) addNeighbours(blocks []uint32, b uint32) []uint32 {
	d.mu.Lock()
	isExpected := d.history.forecast.expects(b)
	d.mu.Unlock()
	if isExpected || !d.store.link.IsFast() || !d.store.canStore() {
		return blocks
	}
	first := b - b%neighbourhood
	after, before := d.file.listMissing(b+1, min(first+neighbourhood, d.file.blocks())), d.file.listMissing(first, b)
	for _, n := range append(after, before...) {
		if !slices.Contains(blocks, n) {
			blocks = append(blocks, n)
		}
	}
	return blocks
}

// listAhead returns the missing blocks among the next n blocks of data.
func (f *blockFile) listAhead(first, n uint32) (missing []uint32) {
	for m := f.holes.Load(); n > 0 && first < f.blocks(); {
		end, isHole := m.Find(first)
		if !isHole {
			end = min(end, first+n, f.blocks())
			missing = append(missing, f.listMissing(first, end)...)
			n -= end - first
		}
		first = end
	}
	return missing
}

// recordBoot waits for the end of the boot, and reports the order of its reads.
func (d *Disk) recordBoot(ended chan struct{}) {
	select {
	case <-time.After(bootTime):
	case <-ended:
	case <-d.ctx.Done():
		select {
		case <-ended:
		default:
			return // the guest still boots
		}
	}
	d.mu.Lock()
	order := d.history.order
	d.history.order, d.history.recorded = nil, true
	d.mu.Unlock()
	if !isBoot(order, d.file.holes.Load()) {
		return
	}
	order = slices.DeleteFunc(order, d.file.isHole)
	// A program that serves a single guest closes the store directly after the disk.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.ctx), reportTimeout)
	defer cancel()
	// A report that is like the known order confirms it; see registry.MergeReadOrder.
	err := d.store.config.Source.SaveReadOrder(ctx, d.image, order)
	if err != nil && !errors.Is(err, ErrNoDisk) { // the image may be deleted by now
		d.warn("the read order can't be reported", err)
	}
}

// isBoot reports whether blocks were read by a boot, and not by a program that copies the disk. Such a program leaves out
// holes, and reads several parts at the same time.
func isBoot(order []uint32, m *holes.Map) bool {
	order = slices.Sorted(slices.Values(order))
	consecutive := 0
	for i := 1; i < len(order); i++ {
		next := order[i-1] + 1
		if end, isHole := m.Find(next); isHole && order[i] != next {
			next = end
		}
		if order[i] == next {
			consecutive++
		}
	}
	return consecutive < len(order)*95/100
}
