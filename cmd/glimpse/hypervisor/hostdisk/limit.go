package hostdisk

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"glimpse/registry/base/pause"
)

// Shares of Config.MaxSize in percent.
const (
	// Above highMark, disks without users are deleted until lowMark is reached. The background
	// completion waits.
	highMark, lowMark = 90, 80
	// Above fullMark, incomplete disks with users lose blocks until usedMark is reached.
	fullMark, usedMark = 98, 95
)

const (
	// fullTime is the time without writes after one has failed. Blocks then stay in memory for a
	// while.
	fullTime = time.Minute
	// limitInterval is the shortest time between two searches for blocks to drop.
	limitInterval = time.Second
	// blocksPerDrop is the number of blocks of a used disk that are dropped together.
	blocksPerDrop = 64
)

var errFull = errors.New("the folder has reached its size limit")

// storeBlock stores a block. If that is impossible, the block stays in memory for a while, because
// guests often read it in several parts.
func (d *Disk) storeBlock(block uint32, data []byte) {
	s := d.store
	err := errFull
	if s.canStore() {
		if err = d.file.write(block, data); err != nil {
			s.writeFailed.setNow()
			d.warn("blocks can't be stored", err)
		} else if !isZero(data) {
			s.size.Add(int64(len(data)))
		}
	}
	if err != nil {
		s.unstored.Add(blockKey{d, block}, data)
	}
	if s.isAbove(highMark) {
		pause.Wake(s.nearlyFull)
	}
}

func (s *Store) canStore() bool {
	return !s.isAbove(100) && !s.writeFailed.isWithin(fullTime)
}

// isAbove reports whether the folder needs more than a share of its limit, in percent.
func (s *Store) isAbove(mark int64) bool {
	return s.config.MaxSize > 0 && s.size.Load() > s.config.MaxSize/100*mark
}

// keepLimit drops blocks when the folder is nearly full, until the store closes.
func (s *Store) keepLimit() {
	for pause.For(s.ctx, limitInterval) == nil {
		select {
		case <-s.nearlyFull:
			s.dropBlocks()
		case <-s.ctx.Done():
		}
	}
}

// dropBlocks drops disks without users, the longest unused first, and then blocks of incomplete disks.
// It never drops blocks of a deleted image, because the nodes may lose them.
func (s *Store) dropBlocks() {
	s.mu.Lock()
	list := s.listLocked()
	slices.SortFunc(list, func(a, b *Disk) int { return a.used.Compare(b.used) })
	s.mu.Unlock()
	total := int64(0)
	for _, d := range list {
		total += d.file.allocated()
	}
	s.size.Store(total)
	//mutate:delete TestBlocksOfDeletedImageAreKept
	list = slices.DeleteFunc(list, func(d *Disk) bool { return !s.isHeld(d) })
	if s.isAbove(highMark) {
		for _, d := range list {
			if s.isAbove(lowMark) && d.stopCompletion() {
				s.drop(d, 0, d.file.blocks())
			}
		}
	}
	if s.isAbove(fullMark) {
		for _, d := range list {
			if !d.complete.Load() {
				s.dropPart(d)
			}
		}
	}
}

func (s *Store) isHeld(d *Disk) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(d.held)
}

// dropPart drops blocks of a disk until the folder is small enough. It begins at a random place.
func (s *Store) dropPart(d *Disk) {
	blocks := d.file.blocks()
	parts := (blocks + blocksPerDrop - 1) / blocksPerDrop
	begin := rand.N(parts)
	for i := uint32(0); i < parts && s.isAbove(usedMark); i++ {
		first := (begin + i) % parts * blocksPerDrop
		end := min(first+blocksPerDrop, blocks)
		if to, isHole := d.file.holes.Load().Find(first); !isHole || to < end {
			s.drop(d, first, end)
		}
	}
}

func (s *Store) drop(d *Disk, first, end uint32) {
	before := d.file.allocated()
	if err := d.file.drop(first, end); err != nil {
		d.warn("blocks can't be dropped", err)
	}
	d.noteLoss()
	s.size.Add(d.file.allocated() - before)
}
