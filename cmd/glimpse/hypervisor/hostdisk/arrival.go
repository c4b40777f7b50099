package hostdisk

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

const (
	// patience is the time after which a read asks another node for the same block. It doubles with
	// each request.
	patience = time.Second
	// nearby is the number of blocks that a read waits for in the response of another request,
	// before it sends its own.
	nearby = 8
)

// arrival is a block on its way to this host. Several transfers can deliver it; the first one wins.
// Disk.mu guards the fields. data and err don't change after done is closed.
type arrival struct {
	block     uint32
	done      chan struct{}
	data      []byte // nil if no transfer has delivered it
	err       error
	transfers int       // that can still deliver the block
	overdue   time.Time // from then on, a read requests the block again
	newest    *transfer
	position  int // in the newest transfer
}

// blockTimer measures the link of this host.
type blockTimer struct {
	blocks int           // that have arrived lately
	took   time.Duration // while blocks were on their way
	last   time.Time     // of the latest arrival, or of the first request after a pause
}

// add notes the arrival of a block. A receiver that waits between blocks says nothing about the link.
func (t *blockTimer) add(now time.Time, isPaced bool) {
	if !isPaced {
		t.blocks, t.took = t.blocks+1, t.took+now.Sub(t.last)
	}
	t.last = now
	if t.blocks == 64 {
		t.blocks, t.took = t.blocks/2, t.took/2
	}
}

func (t *blockTimer) perBlock() time.Duration { return t.took / time.Duration(max(1, t.blocks)) }

// transfer is a request for blocks.
type transfer struct {
	list     []*arrival
	isPaced  bool                // the receiver may wait between blocks
	link     *imageapi.LinkSpeed // nil unless a guest waits for the blocks
	received int                 // guarded by Disk.mu
}

// isLate reports whether a read should request the block again instead of waiting for the running request. The parameter before
// is the number of other blocks that the node would send first for a new request. A reader that copies the disk needs those
// blocks anyway. On a slow link, the block also waits behind the blocks of other requests, for blockTime each.
func (a *arrival) isLate(now time.Time, before int, isCopy bool, blockTime time.Duration) bool {
	if isCopy && !a.newest.isPaced {
		before += maxReadAhead
	} else if a.newest.link.IsFast() { // the rest of a neighbourhood arrives as soon as the answer to a new request
		before += neighbourhood
	}
	//mutate:replace TestBlocksCrossSlowLinkOnce blockTime => 0
	queue := time.Duration((a.position+1)*(readAheadStreams+1)) * blockTime
	return now.After(a.overdue.Add(queue)) || a.position-a.newest.received > nearby+before
}

// newTransferLocked returns a transfer of blocks. A read waits for the first blocks of the list: needed is their
// number. They are omitted if they will soon arrive in another transfer, and the others if they are on
// their way at all. The caller must call fetch or release.
func (d *Disk) newTransferLocked(blocks []uint32, needed int, isCopy bool) *transfer {
	t, now := &transfer{}, time.Now()
	if len(d.arrivals) == 0 {
		d.timer.last = now
	}
	for i, b := range blocks {
		if i == needed && i > 0 && len(t.list) == 0 {
			break // the others are not worth a request
		}
		a := d.arrivals[b]
		if a == nil {
			a = &arrival{block: b, done: make(chan struct{})}
			d.arrivals[b] = a
		} else if i >= needed || a.data != nil || !a.isLate(now, i, isCopy, d.timer.perBlock()) {
			continue
		}
		a.overdue = now.Add(patience << min(a.transfers, 5))
		a.transfers++
		a.newest, a.position = t, len(t.list)
		t.list = append(t.list, a)
	}
	return t
}

// fetch requests the blocks of a transfer from a node. Waiting reads get each block as soon as it
// has arrived. After each block, fetch calls pause, which may wait; nil does nothing.
func (d *Disk) fetch(t *transfer, pause func(context.Context, []byte) error) error {
	blocks := make([]uint32, len(t.list))
	for i, a := range t.list {
		blocks[i] = a.block
	}
	ctx, next := d.ctx, 0
	if d.history.isBooting(t.isPaced) {
		ctx = imageapi.WithBoot(ctx)
	}
	err := d.store.config.Source.ReadBlocks(ctx, d.image, blocks, t.link, func(block uint32, data []byte) error {
		if next == len(blocks) || block != blocks[next] || len(data) != d.file.blockLength(block) {
			return errors.New("the node sends other blocks than the requested ones")
		}
		d.deliver(t, next, data)
		next++
		if pause == nil {
			return nil
		}
		return pause(d.ctx, data)
	})
	if err == nil && next < len(blocks) {
		err = io.ErrUnexpectedEOF
	}
	d.release(t, err)
	return err
}

// deliver hands a block to the waiting reads, and then stores it.
func (d *Disk) deliver(t *transfer, i int, data []byte) {
	if isZero(data) {
		data = zeroBlock[:len(data)]
	} else {
		data = bytes.Clone(data)
	}
	a := t.list[i]
	d.mu.Lock()
	d.timer.add(time.Now(), t.isPaced)
	t.received = i + 1
	first := a.data == nil
	if first {
		a.data = data
		close(a.done)
	}
	d.mu.Unlock()
	if !first {
		return
	}
	d.storeBlock(a.block, data)
	d.mu.Lock()
	delete(d.arrivals, a.block)
	d.stored++
	d.mu.Unlock()
}

// release ends a transfer. Reads that wait for a block get err if no other transfer can deliver it.
func (d *Disk) release(t *transfer, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, a := range t.list {
		//mutate:false TestOnlyReadsOfDamagedBlockFail
		if i > t.received && errors.Is(err, ErrDamaged) {
			err = nil // reads request the blocks after the damaged one again
		}
		a.transfers--
		switch {
		case a.data != nil:
		case a.transfers == 0:
			a.err = err
			close(a.done)
			delete(d.arrivals, a.block)
		default: // the other transfers are slow
			a.overdue = time.Time{}
		}
	}
}

// fetchAhead fetches those of the blocks that are neither stored nor on their way.
func (d *Disk) fetchAhead(blocks []uint32, pause func(context.Context, []byte) error) error {
	d.mu.Lock()
	t := d.newTransferLocked(blocks, 0, false)
	t.isPaced = pause != nil
	d.mu.Unlock()
	// Only t can store its blocks from now on.
	var missing []*arrival
	stored := &transfer{}
	for _, a := range t.list {
		if len(d.file.listMissing(a.block, a.block+1)) > 0 {
			missing = append(missing, a)
		} else {
			stored.list = append(stored.list, a)
		}
	}
	d.release(stored, nil) // reads that wait for them look at the folder again
	if len(missing) == 0 {
		return nil
	}
	d.mu.Lock()
	t.list = missing
	for i, a := range missing {
		if a.newest == t { // no read has requested the block meanwhile
			a.position = i
		}
	}
	d.mu.Unlock()
	return d.fetch(t, pause)
}
