package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"glimpse/backends"
)

// Create prepares an upload. It sends no request before the first Write.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if key == "" || len(key) > 200 || strings.HasPrefix(key, ".") || strings.ContainsFunc(key, func(r rune) bool {
		return !strings.ContainsRune("-_.", r) && (r|0x20 < 'a' || r|0x20 > 'z') && (r < '0' || r > '9')
	}) {
		return nil, errors.New("s3: the key has invalid characters or is too long")
	}
	return &writer{s: s, ctx: ctx, key: key, at: s.locator(key), size: size, plan: planParts(int64(s.config.PartSize), size, s.equalParts)}, nil
}

var _ backends.ParallelPartWriter = (*writer)(nil)

type writer struct {
	s            *Store
	ctx          context.Context // for the writes
	key          string
	at           backends.Locator // constant, because the registry stores it before the first byte
	size         int64
	sent         int64 // bytes in all parts that were begun
	buffered     int64 // bytes in buffer
	plan         partPlan
	buffer       backends.PartBuffer
	upload       *upload // nil before the first Write
	lastPartSent bool    // a part was smaller than PartSize
	done         bool
	err          firstError
}

// firstError is the error that has ended an upload. Several parts can fail at the same time.
type firstError struct {
	mu  sync.Mutex
	err error
}

func (e *firstError) get() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// set stores err, unless there is an earlier error. It returns the stored error.
func (e *firstError) set(err error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = cmp.Or(e.err, err)
	return e.err
}

// startUpload begins the upload once. It returns ErrExists before any data is sent.
func (w *writer) startUpload(ctx context.Context) error {
	if err := w.err.get(); err != nil || w.upload != nil && !w.done {
		return err
	}
	if w.done {
		return errors.New("s3: the upload has already ended")
	}
	err := w.s.retry(ctx, func() error {
		_, err := w.s.headObject(ctx, w.s.ownObject(w.key))
		switch {
		case err == nil:
			return fmt.Errorf("s3: %w", backends.ErrExists)
		case errors.Is(err, backends.ErrNotFound):
			return nil
		}
		return err
	})
	if err == nil {
		var up *upload
		if up, err = w.s.createUpload(ctx, w.key); up.id != "" {
			w.upload = up
		}
	}
	return w.err.set(err)
}

// PartSize returns the size of the next part.
func (w *writer) PartSize() int64 {
	n := 0
	if w.upload != nil {
		n = len(w.upload.parts)
	}
	return w.plan.partSize(n)
}

// Write buffers data and sends complete parts.
func (w *writer) Write(p []byte) (int, error) {
	if err := w.startUpload(w.ctx); err != nil {
		return 0, err
	}
	if err := w.checkSize(w.buffered + int64(len(p))); err != nil {
		return 0, err
	}
	before := w.sent
	n, err := w.buffer.Write(w, p)
	w.buffered += int64(n) - (w.sent - before)
	return n, err
}

// checkSize returns an error if the upload exceeds its announced size.
func (w *writer) checkSize(more int64) error {
	if w.size >= 0 && w.sent+more > w.size {
		return w.err.set(fmt.Errorf("s3: the data exceed the announced size of %d bytes", w.size))
	}
	return w.err.get()
}

// WritePart sends one part.
func (w *writer) WritePart(bufs ...[]byte) error { return w.startPart(w.ctx, bufs)() }

// StartPart begins to send one part.
func (w *writer) StartPart(bufs ...[]byte) (wait func() error) { return w.startPart(w.ctx, bufs) }

func (w *writer) startPart(ctx context.Context, bufs [][]byte) (wait func() error) {
	n, err := w.checkPart(ctx, bufs)
	if n == 0 || err != nil {
		return func() error { return err }
	}
	w.lastPartSent = n < w.PartSize()
	w.sent += n
	p := w.upload.addPart()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err = w.upload.sendPart(ctx, p, bufs); err != nil {
			err = w.err.set(err)
		}
	}()
	return func() error {
		<-done
		return err
	}
}

// checkPart returns the size of a part, or an error if the part is not allowed.
func (w *writer) checkPart(ctx context.Context, bufs [][]byte) (n int64, err error) {
	if err := w.startUpload(ctx); err != nil {
		return 0, err
	}
	for _, b := range bufs {
		n += int64(len(b))
	}
	if n == 0 {
		return 0, nil
	}
	if err := w.checkSize(n); err != nil {
		return n, err
	}
	switch size := w.PartSize(); {
	case w.lastPartSent:
		err = errors.New("s3: a part follows the last part")
	case n > size:
		err = fmt.Errorf("s3: the part has %d bytes, but the limit is %d", n, size)
	case len(w.upload.parts) == maxParts:
		err = fmt.Errorf("s3: %w: an object has at most %d parts: set a larger part_size", backends.ErrOverLimit, maxParts)
	}
	return n, w.err.set(err)
}

// commitWriter sends the last part with the context of Commit.
type commitWriter struct {
	*writer
	ctx context.Context
}

func (f commitWriter) WritePart(bufs ...[]byte) error { return f.startPart(f.ctx, bufs)() }

// Locator returns the location that the object has after Commit.
func (w *writer) Locator() backends.Locator { return w.at }

// Commit sends the last part and completes the upload.
func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	switch err := w.err.get(); {
	case err != nil:
		return backends.Locator{}, err
	case w.done:
		return backends.Locator{}, errors.New("s3: the upload has already ended")
	case ctx.Err() != nil:
		return backends.Locator{}, context.Cause(ctx)
	}
	if err := w.startUpload(ctx); err != nil {
		return backends.Locator{}, err
	}
	if err := w.buffer.Flush(commitWriter{w, ctx}); err != nil {
		return backends.Locator{}, err
	}
	if w.size >= 0 && w.sent != w.size {
		return backends.Locator{}, fmt.Errorf("s3: received %d bytes, but the announced size is %d", w.sent, w.size)
	}
	end := w.upload.complete
	if len(w.upload.parts) == 0 {
		end = w.upload.createEmptyObject
	}
	if err := end(ctx); err != nil {
		return backends.Locator{}, err
	}
	w.done = true
	return w.Locator(), nil
}

// Cancel has its own timeout, because the context of the writes may have ended.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.done = true
	_ = w.err.set(errors.New("s3: the upload has already ended"))
	w.buffer = backends.PartBuffer{}
	if w.upload == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), abortTimeout)
	defer cancel()
	if err := w.s.abortUpload(ctx, w.key, w.upload.id); err != nil && !errors.Is(err, errNoUpload) {
		return err
	}
	return nil
}

// maxParts is the limit of S3 for the parts of an upload.
const maxParts = 10_000

// unknownSizeLimit is the largest upload with an unknown size.
const unknownSizeLimit = 1 << 40

// partPlan defines the sizes of the parts. They begin with first, and double after each partsPerSize parts.
type partPlan struct{ first, partsPerSize int64 }

// planParts starts with the configured part size. For a known size, it doubles all parts until maxParts are enough.
// For an unknown one, the parts grow during the upload, as seldom as 1 TiB allows, so that small images keep small
// parts. If equal is true, they can't, which limits such an upload.
func planParts(part, size int64, equal bool) partPlan {
	if size >= 0 {
		for part*maxParts < size {
			part *= 2
		}
		return partPlan{part, maxParts}
	}
	if equal {
		return partPlan{part, maxParts}
	}
	for steps := int64(1); ; steps++ {
		if step := maxParts / steps; step*part*(1<<steps-1) >= unknownSizeLimit {
			return partPlan{part, step}
		}
	}
}

// partSize returns the size of a part. The first part has the index 0.
func (p partPlan) partSize(index int) int64 { return p.first << (int64(index) / p.partsPerSize) }
