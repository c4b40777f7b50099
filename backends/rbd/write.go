//go:build ceph

package rbd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"sync"
	"syscall"

	"glimpse/backends"
	"glimpse/cachestore/chunk"

	"golang.org/x/sync/errgroup"
)

var errInvalidKey = errors.New("rbd: the key is not a valid image name")

// Create prepares an upload. The first Write creates the image.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if !isValidKey(key) {
		return nil, errInvalidKey
	}
	var salt [saltDigits / 2]byte
	if _, err := rand.Read(salt[:]); err != nil {
		return nil, fmt.Errorf("rbd: %w", err)
	}
	at, err := s.ownImage(ctx, key)
	if err != nil {
		return nil, err
	}
	switch _, err := s.Stat(ctx, imageRef{image: key}.locator()); {
	case err == nil:
		return nil, fmt.Errorf("rbd: %w", backends.ErrExists)
	case !errors.Is(err, backends.ErrNotFound):
		return nil, err
	}
	return &writer{
		s: s, ctx: ctx, at: at, name: uploadName(key, hex.EncodeToString(salt[:])), size: size, thin: s.cfg.ThinProvisioning,
		growStep: int64(s.cfg.ChunkSize),
	}, nil
}

// writer collects data in blocks.
type writer struct {
	s       *Store
	ctx     context.Context
	at      imageRef
	name    string // of the unfinished image
	size    int64  // announced size
	thin    bool   // leave holes for zeros
	written int64  // bytes received by Write

	public imageRef       // the image with Glance's name
	claim  backends.Claim // nil: the image gets the name in at

	block   *[blockSize]byte // current block; nil: none
	filled  int
	started bool // true after the first Write
	failed  error
	done    bool

	// The rest is only for tasks.
	mu        sync.Mutex  // held by a task
	handle    *poolHandle // nil: not open
	imageSize int64       // current size of the image
	growStep  int64       // next growth of the image
	writes    *errgroup.Group
	failing   context.Context // ends when a write fails
	ended     bool            // no task may follow
}

var errEnded = errors.New("rbd: the upload was aborted or has already ended")

// startUpload creates the image, unless that was tried before.
func (w *writer) startUpload() error {
	if w.started || w.failed != nil {
		return w.failed
	}
	w.started = true
	w.failed = w.runTask(w.ctx, func() error {
		w.s.mu.Lock()
		w.s.writers[w.name] = w
		w.s.mu.Unlock()
		return w.createImage(w.ctx)
	})
	if errnoOf(w.failed) == syscall.EPERM { // Create has read from the pool
		w.failed = fmt.Errorf("%w: %w", backends.ErrNotWritable, w.failed)
	}
	return w.failed
}

// runTask runs fn and waits for the result. If ctx ends first, fn may still run. No task runs after the one that ends the upload.
func (w *writer) runTask(ctx context.Context, fn func() error) error {
	_, err := w.s.callBlocking(ctx, func() (none struct{}, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.ended {
			return none, errEnded
		}
		if err = fn(); w.ended {
			w.s.mu.Lock()
			delete(w.s.writers, w.name)
			w.s.mu.Unlock()
		}
		return none, err
	}, nil)
	return err
}

func (w *writer) Write(p []byte) (n int, err error) {
	if err := w.startUpload(); err != nil {
		return 0, err
	}
	if err := w.checkSize(int64(len(p))); err != nil {
		return 0, err
	}
	for n < len(p) {
		if w.block == nil {
			w.block = blockPool.Get().(*[blockSize]byte)
		}
		k := copy(w.block[w.filled:], p[n:])
		w.filled, w.written, n = w.filled+k, w.written+int64(k), n+k
		if w.filled == blockSize {
			if err := w.flushBlock(w.ctx); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// checkSize returns an error if the next n bytes exceed the announced size.
func (w *writer) checkSize(n int64) error {
	if w.size >= 0 && w.written+n > w.size {
		w.failed = fmt.Errorf("rbd: the data exceed the announced size of %d bytes", w.size)
	}
	return w.failed
}

var _ backends.SparseWriter = (*writer)(nil)

// LeaveHoles implements backends.SparseWriter.
func (w *writer) LeaveHoles() { w.thin = true }

// WriteHole implements backends.SparseWriter. Commit sets the size of the image.
func (w *writer) WriteHole(n int64) error {
	if err := w.startUpload(); err != nil {
		return err
	}
	if err := w.checkSize(n); err != nil {
		return err
	}
	err := w.flushBlock(w.ctx)
	w.written += n
	return err
}

// flushBlock begins to write the block. It waits while too many blocks are being written.
func (w *writer) flushBlock(ctx context.Context) error {
	if w.filled == 0 {
		return nil
	}
	buf, n, off := w.block, w.filled, w.written-int64(w.filled)
	w.block, w.filled = nil, 0
	w.failed = w.runTask(ctx, func() error { return w.writeBlock(buf, n, off) })
	return w.failed
}

func (w *writer) Locator() backends.Locator { return w.at.locator() }

// Commit writes the rest of the data, creates the snapshot and renames the image.
func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	switch {
	case w.done:
		return backends.Locator{}, errEnded
	case w.failed != nil:
		return backends.Locator{}, w.failed
	case ctx.Err() != nil:
		return backends.Locator{}, context.Cause(ctx)
	case w.size >= 0 && w.written != w.size:
		return backends.Locator{}, fmt.Errorf("rbd: received %d bytes, but the announced size is %d", w.written, w.size)
	}
	if err := w.startUpload(); err != nil {
		return backends.Locator{}, err
	}
	if err := w.flushBlock(ctx); err != nil {
		return backends.Locator{}, err
	}
	size, id := w.written, ""
	w.failed = w.runTask(ctx, func() (err error) { id, err = w.complete(size); return err })
	if w.failed != nil {
		return backends.Locator{}, w.failed
	}
	at, err := w.giveName(ctx, id)
	if w.failed = err; err != nil {
		return backends.Locator{}, err
	}
	w.done = true
	return at, nil
}

// Cancel removes the image. If the cluster does not respond in time, the image remains until
// an Abort.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.done = true
	if w.block != nil {
		blockPool.Put(w.block)
		w.block = nil
	}
	if !w.started {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), w.s.cfg.OpTimeout)
	defer cancel()
	end := w.discard
	if errors.Is(w.failed, backends.ErrNotWritable) { // there is no image, and Ceph would refuse the removal
		end = w.abandon
	}
	err := w.runTask(ctx, end)
	switch {
	case errors.Is(err, errEnded):
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("rbd: %w: the image of the unfinished upload could not be removed", backends.ErrUnavailable)
	}
	return err
}

// maxWrites is the number of parallel writes of an upload. Each has one block.
const maxWrites = 16

func (w *writer) createImage(ctx context.Context) error {
	h, _, err := w.s.openPoolOf(ctx, w.at.locator())
	if err != nil {
		return err
	}
	w.handle, w.imageSize = h, max(w.size, 0)
	w.writes, w.failing = errgroup.WithContext(context.Background())
	w.writes.SetLimit(maxWrites)
	if err := h.createImage(w.name, uint64(w.imageSize), w.s.cfg.objectOrder()); err != nil {
		return err
	}
	return h.openImage(w.name, "", true)
}

// writeBlock starts the write of a block and returns. If necessary, it makes the image
// larger first. It takes ownership of buf.
func (w *writer) writeBlock(buf *[blockSize]byte, n int, off int64) error {
	if err := context.Cause(w.failing); err != nil {
		return err
	}
	data := buf[:n]
	if need := off + int64(n); w.imageSize < need {
		w.imageSize, w.growStep = growSize(w.imageSize, w.growStep, need)
		if err := w.handle.image.Resize(uint64(w.imageSize)); err != nil {
			return err
		}
	}
	if w.thin && chunk.IsZero(data) {
		blockPool.Put(buf)
		return nil
	}
	img := w.handle.image
	w.writes.Go(func() error { // never blocks for ever, because each write has a timeout
		defer blockPool.Put(buf)
		for from, to := w.nextData(data, 0); from < len(data); from, to = w.nextData(data, to) {
			if k, err := img.WriteAt(data[from:to], off+int64(from)); err != nil {
				return err
			} else if k != to-from {
				return errors.New("incomplete write")
			}
		}
		return nil
	})
	return nil
}

// holeSize is the smallest hole in a thin image. It is the usual size of the clusters in qcow2 files.
const holeSize = 64 << 10

// nextData returns the next range of a block that must be written. from is len(data) at the end.
func (w *writer) nextData(data []byte, pos int) (from, to int) {
	if !w.thin {
		return pos, len(data)
	}
	isHole := func(at int) bool { return chunk.IsZero(data[at:min(at+holeSize, len(data))]) }
	for from = pos; from < len(data) && isHole(from); {
		from = min(from+holeSize, len(data))
	}
	for to = from; to < len(data) && !isHole(to); {
		to = min(to+holeSize, len(data))
	}
	return from, to
}

// complete finishes and closes the image, and returns its id. After an error, the caller must call discard.
func (w *writer) complete(size int64) (id string, err error) {
	if err := w.writes.Wait(); err != nil {
		return "", err
	}
	if err := w.finishImage(size); err != nil {
		return "", err
	}
	if id, err = w.handle.image.GetId(); err != nil {
		return "", err
	}
	return id, w.close()
}

// finishImage sets the final size of the image and creates its snapshot.
func (w *writer) finishImage(size int64) error {
	if w.imageSize != size {
		if err := w.handle.image.Resize(uint64(size)); err != nil {
			return err
		}
	}
	if err := w.handle.image.Flush(); err != nil {
		return err
	}
	sn, err := w.handle.image.CreateSnapshot(w.at.snapshot)
	if err != nil {
		return err
	}
	if err := sn.Protect(); err != nil {
		return err
	}
	if err := w.handle.image.SetSnapshot(w.at.snapshot); err != nil {
		return err
	}
	got, err := w.handle.image.GetSize()
	if err == nil && int64(got) != size {
		err = fmt.Errorf("the snapshot has %d bytes, %d were written", got, size)
	}
	return err
}

// close waits for running writes and closes the image.
func (w *writer) close() error {
	if w.handle == nil {
		return nil
	}
	_ = w.writes.Wait() // commit has returned the error, or it does not matter
	err := w.handle.close()
	w.handle = nil
	return err
}

// abandon ends the upload without removing the image.
func (w *writer) abandon() error {
	w.ended = true
	return w.close()
}

// discard ends the upload and removes the image.
func (w *writer) discard() error {
	if err := w.abandon(); err != nil && !errors.Is(translateError(err), backends.ErrFull) {
		return err
	}
	h, _, err := w.s.openPoolOf(context.Background(), w.at.locator())
	if err != nil {
		return err
	}
	defer func() { _ = h.close() }()
	return h.removeUpload(w.name)
}

// objectOrder returns the binary logarithm of the size of RADOS objects. As in Glance, other
// sizes are rounded down to a power of two.
func (c Config) objectOrder() uint64 { return uint64(bits.Len64(uint64(c.ChunkSize)) - 1) }

// If the size of an upload is unknown, the image grows by the chunk size first, and then by
// twice as much each time, as in Glance. maxGrowStep is the limit.
const maxGrowStep = 8 << 30

// growSize returns a size of at least need bytes for an image, and the next growth step.
func growSize(size, step, need int64) (grown, next int64) {
	for size < need {
		size += step
		step = min(2*step, maxGrowStep)
	}
	return size, step
}
