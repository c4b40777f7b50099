package hostdisk

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// maxReadBlocks limits the blocks that a read requests at once.
const maxReadBlocks = 64

// ErrClosed is the error of reads after Store.Close.
var ErrClosed = errors.New("the store of disks is closed")

// Disk is the disk of an image. It is safe for concurrent use.
type Disk struct {
	store *Store
	name  string // SHA-1 sum of the image's id
	image Image
	file  *blockFile

	ctx      context.Context // ends when the disk or the store closes
	cancel   context.CancelFunc
	tasks    sync.WaitGroup
	created  bool        // by this process
	complete atomic.Bool // all blocks are stored
	damaged  atomic.Bool // see awaitVerdict

	incomplete chan struct{} // wakes keepComplete

	// For operators; see Activity.
	waiting                    waitList
	readError, completionError lastError

	// Guarded by Store.mu.
	users      int
	used       time.Time     // last Find or Close
	removed    bool          // by Remove; the last Close deletes the files
	deleted    chan struct{} // closed when the files are deleted; nil before the deletion
	completing bool          // see Complete
	renewal    time.Time     // of the hold
	held       time.Time     // end of the hold; zero if the image is deleted

	mu       sync.Mutex
	arrivals map[uint32]*arrival
	stored   int64 // number of blocks that have been stored
	history  history
	question *question // the last one for the holes
	warned   time.Time
	timer    blockTimer
	retries  retries
}

// Size returns the size of the disk in bytes.
func (d *Disk) Size() int64 { return d.image.Size }

// start runs a task of the disk. It returns false if the disk is closed.
func (d *Disk) start(task func()) bool {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	if d.store.closed || d.deleted != nil {
		return false
	}
	d.tasks.Go(task)
	return true
}

// ReadAt implements io.ReaderAt with a context. It waits for missing blocks until ctx ends, but returns
// ErrDamaged if the image has no content for them. It returns only correct bytes.
func (d *Disk) ReadAt(ctx context.Context, p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, errors.New("negative offset")
	}
	var end error
	if left := max(0, d.image.Size-off); int64(len(p)) > left {
		p, end = p[:left], io.EOF
	}
	if len(p) > 0 && !d.complete.Load() {
		d.noteRead(blockRange(off, len(p)))
	}
	w := waiter{disk: d}
	defer func() { w.end(n == len(p) || errors.Is(err, ErrDamaged)) }()
	for waits := false; ; waits = true {
		stored := d.countStored()
		n += d.file.readAt(p[n:], off+int64(n))
		if n == len(p) {
			return n, end
		}
		if !waits {
			defer d.waiting.begin()()
		}
		data, err := d.awaitBlock(ctx, &w, off+int64(n), len(p)-n, stored)
		if err == nil {
			n += copy(p[n:], data)
			continue
		}
		if d.ctx.Err() != nil {
			return n, ErrClosed
		}
		if errors.Is(err, ErrDamaged) {
			d.warn("a read fails", err)
			return n, err
		}
		if ctx.Err() != nil {
			return n, context.Cause(ctx)
		}
		d.noteFailure(w.block, err)
	}
}

func jitter(t time.Duration) time.Duration { return t/2 + rand.N(t/2) }

// blockRange returns the blocks of a range of bytes.
func blockRange(off int64, n int) (first, end uint32) {
	return uint32(off / imageapi.BlockSize), uint32((off + int64(n) + imageapi.BlockSize - 1) / imageapi.BlockSize)
}

// countStored returns a number that changes when a block has been stored.
func (d *Disk) countStored() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored
}

// awaitBlock requests the missing blocks of a range and waits for the first one. It returns the
// data of this block from off on. It returns no data if the caller should read from the folder
// again. stored is the result of countStored before the caller has read from the folder.
func (d *Disk) awaitBlock(ctx context.Context, w *waiter, off int64, n int, stored int64) ([]byte, error) {
	first, end := blockRange(off, n)
	begin := off % imageapi.BlockSize
	if data, ok := d.store.unstored.Get(blockKey{d, first}); ok {
		return data[begin:], nil
	}
	if err := w.awaitTurn(ctx, first); err != nil {
		return nil, err
	}
	a := d.request(first, min(end, first+maxReadBlocks), stored)
	if a == nil {
		return nil, nil
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-a.done:
		switch {
		case a.data != nil:
			return a.data[begin:], nil
		case a.newest.link == nil && !errors.Is(a.err, ErrDamaged):
			return nil, nil // a background request has failed, possibly because of its other blocks
		}
		return nil, a.err
	case <-timer.C: // the block may be overdue
		return nil, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// request requests the first block of a range, which could not be read from the folder, and all
// others that are missing. It returns the arrival of the first one. It returns nil if a block has been
// stored since countStored returned stored, because this may be the first one.
func (d *Disk) request(first, end uint32, stored int64) *arrival {
	blocks := append([]uint32{first}, d.file.listMissing(first+1, end)...)
	needed := len(blocks)
	ahead, isCopy := d.predictReads(end)
	isFailing := d.isFailing()
	if !isFailing { // a node reads several blocks together, and those ahead may be out of reach
		blocks = append(blocks, d.file.listAhead(end, ahead)...)
		if !isCopy {
			blocks = d.addNeighbours(blocks, first)
		}
	}
	d.mu.Lock()
	if d.stored != stored {
		d.mu.Unlock()
		return nil
	}
	t := d.newTransferLocked(blocks, needed, isCopy)
	t.link = &d.store.link
	a := d.arrivals[first]
	d.mu.Unlock()
	if len(t.list) > 0 && !d.start(func() { d.fetchForReads(t, !isFailing) }) {
		d.release(t, ErrClosed)
	}
	return a
}

// fetchForReads fetches blocks that reads wait for. The background work of all disks yields to a request with priority,
// but not to one that hangs.
func (d *Disk) fetchForReads(t *transfer, hasPriority bool) {
	var afterBlock func(context.Context, []byte) error
	if hasPriority {
		d.store.reads.begin()
		end := sync.OnceFunc(d.store.reads.end)
		defer end()
		silence := time.AfterFunc(priorityTime, end)
		defer silence.Stop()
		afterBlock = func(context.Context, []byte) error {
			silence.Reset(priorityTime)
			return nil
		}
	}
	// The reads don't get this error if they have meanwhile sent another request for the same block.
	err := d.fetch(t, afterBlock)
	d.readError.set(err)
	if err != nil && !errors.Is(err, ErrDamaged) && t.received < len(t.list) {
		d.noteFailure(t.list[t.received].block, err)
	}
}

// warn logs a problem of the disk, at most once per minute.
func (d *Disk) warn(problem string, err error) {
	d.mu.Lock()
	due := time.Since(d.warned) > time.Minute
	if due {
		d.warned = time.Now()
	}
	d.mu.Unlock()
	if due && d.ctx.Err() == nil {
		d.store.config.Log.Warn("a disk on this host has a problem", "problem", problem, "image", d.image.ID, "error", err)
	}
}
