package hostdisk

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/holes"

	"github.com/google/renameio/v2"
)

const (
	holesFile = "holes"
	// holesRetry is the time between two questions for the holes. The nodes don't know those of a raw image before they have
	// hashed it.
	holesRetry = time.Minute
	// holesTimeout limits the wait for an answer, also if FindExtent is called many times.
	holesTimeout = 2 * time.Second
	// scanBlocks is the number of blocks whose checksums findExtent reads together, and maxScans limits these reads.
	scanBlocks = 256
	maxScans   = 256
)

// question is a request for the holes of a disk.
type question struct {
	at    time.Time
	ended chan struct{}
}

func (q *question) isRecent() bool {
	select {
	case <-q.ended:
		return time.Since(q.at) < holesRetry
	default:
		return true
	}
}

// askForHoles asks the nodes for the holes of the disk, unless they are known or a question was sent a short time ago. It
// returns the last question.
func (d *Disk) askForHoles() *question {
	d.mu.Lock()
	q := d.question
	isNeeded := d.file.holes.Load() == nil && !q.isRecent()
	if isNeeded {
		q = &question{time.Now(), make(chan struct{})}
		d.question = q
	}
	d.mu.Unlock()
	if isNeeded && !d.start(func() {
		defer close(q.ended)
		d.learnHoles()
	}) {
		close(q.ended) // the disk closes
	}
	return q
}

var closedChannel = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

func (d *Disk) learnHoles() {
	m, err := d.store.config.Source.ListHoles(d.ctx, d.image)
	if err != nil || m == nil || m.Known() != d.file.blocks() { // everything counts as data
		d.store.config.Log.Debug("the holes of a disk are not known", "image", d.image.ID, "error", err)
		return
	}
	if err := renameio.WriteFile(filepath.Join(d.store.folder(d.name), holesFile), m.Encode(), 0o600); err != nil {
		d.warn("the holes of the disk are not stored", err)
		return // after a restart, blocks would be missing that count as stored now
	}
	d.file.holes.Store(m)
}

// loadHoles returns the holes that a previous process has stored, or nil.
func loadHoles(folder string, blocks uint32) *holes.Map {
	b, err := os.ReadFile(filepath.Join(folder, holesFile))
	m := new(holes.Map)
	if err != nil || m.Append(b, blocks) != nil || m.Known() != blocks {
		return nil
	}
	return m
}

// FindExtent reports whether the byte at an offset is in a hole, and returns the end of this hole or of the data. Another hole
// can follow. Blocks that have not arrived count as data unless the nodes know better. off must be within the disk.
func (d *Disk) FindExtent(ctx context.Context, off int64) (end int64, isHole bool) {
	if d.file.holes.Load() == nil {
		d.awaitHoles(ctx)
	}
	block, isHole := d.file.findExtent(uint32(off / imageapi.BlockSize))
	return min(int64(block)*imageapi.BlockSize, d.Size()), isHole
}

// awaitHoles waits for the answer of the nodes, but no longer than holesTimeout after the question.
func (d *Disk) awaitHoles(ctx context.Context) {
	q := d.askForHoles()
	select {
	case <-q.ended:
	case <-time.After(time.Until(q.at.Add(holesTimeout))):
	case <-ctx.Done():
	}
}

func (f *blockFile) isHole(block uint32) bool {
	_, isHole := f.holes.Load().Find(block)
	return isHole
}

// findExtent returns the end of the hole or the data at a block. Stored blocks of zeros are holes, too: the nodes know only
// large holes of a raw image.
func (f *blockFile) findExtent(first uint32) (end uint32, isHole bool) {
	m, scans := f.holes.Load(), 0
	if end, isHole = m.Find(first); isHole { // qemu-img asks for each 32 MiB of a hole
		return end, true
	}
	for end = first; end < f.blocks(); {
		next, inHole := m.Find(end)
		next = min(next, f.blocks())
		if !inHole && scans < maxScans {
			scans++
			next, inHole = f.scanZeros(end, min(next, end+scanBlocks))
		}
		if end > first && inHole != isHole {
			break
		}
		end, isHole = next, inHole
	}
	return end, isHole
}

// scanZeros reports whether the first block of a range is a stored block of zeros, and returns the end of the blocks for
// which the answer is the same.
func (f *blockFile) scanZeros(first, end uint32) (next uint32, isZero bool) {
	sums := make([]byte, int(end-first)*recordSize)
	if _, err := f.sums.ReadAt(sums, int64(first)*recordSize); err != nil {
		return end, false
	}
	for next = first; next < end; next++ {
		is := [recordSize]byte(sums[int(next-first)*recordSize:]) == zeroRecord()
		if next > first && is != isZero {
			break
		}
		isZero = is
	}
	return next, isZero
}

// StoredSize returns the space that the data of a disk needs on this host, in bytes.
func (s *Store) StoredSize(name string) int64 {
	s.mu.Lock()
	d := s.disks[name]
	s.mu.Unlock()
	if d == nil {
		return 0
	}
	return d.file.allocated()
}
