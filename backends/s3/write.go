package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

// Create prepares an upload. It sends no request before the first Write.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if key == "" || len(key) > 200 || strings.HasPrefix(key, ".") || strings.ContainsFunc(key, func(r rune) bool {
		return !strings.ContainsRune("-_.", r) && (r|0x20 < 'a' || r|0x20 > 'z') && (r < '0' || r > '9')
	}) {
		return nil, errors.New("s3: the key has invalid characters or is too long")
	}
	plan, err := backends.PlanParts(int64(s.config.PartSize), size, !s.equalParts)
	if err != nil {
		return nil, fmt.Errorf("s3: %w", err)
	}
	w := &writer{s: s, key: key, at: s.locator(key), size: size, plan: plan}
	w.ctx, w.stop = context.WithCancelCause(ctx)
	w.parts.Window = s.window
	return w, nil
}

var _ backends.PartWriter = (*writer)(nil)

type writer struct {
	s            *Store
	ctx          context.Context         // for the writes
	stop         context.CancelCauseFunc // ends ctx
	key          string
	at           backends.Locator // constant, because the registry stores it before the first byte
	size         int64
	sent         int64 // bytes in all parts that were begun
	plan         backends.PartPlan
	stream       backends.PartStream
	upload       *upload // nil before the first Write
	lastPartSent bool    // a part was smaller than PartSize
	done         bool
	parts        backends.PartGroup
}

var errEnded = errors.New("s3: the upload has already ended")

// startUpload begins the upload once. It returns ErrExists before any data is sent.
func (w *writer) startUpload(ctx context.Context) error {
	if err := w.parts.Err(); err != nil || w.upload != nil && !w.done {
		return err
	}
	if w.done {
		return errEnded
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
	return w.parts.Fail(err)
}

// FitParts implements backends.PartWriter.
func (w *writer) FitParts(largestObject, largestPart int64) { w.plan.Fit(largestObject, largestPart) }

// BorrowFrom implements backends.PartWriter.
func (w *writer) BorrowFrom(lend chunk.Lender) { w.stream.BorrowFrom(lend) }

// AwaitRoom implements backends.PartWriter.
func (w *writer) AwaitRoom(size int64) { w.parts.AwaitRoom(size) }

// PartSize returns the size of the next part.
func (w *writer) PartSize() int64 {
	n := 0
	if w.upload != nil {
		n = len(w.upload.parts)
	}
	return w.plan.Size(n)
}

// Write buffers data and sends complete parts.
func (w *writer) Write(p []byte) (int, error) {
	if err := w.startUpload(w.ctx); err != nil {
		return 0, err
	}
	if err := w.checkSize(w.stream.Buffered() + int64(len(p))); err != nil {
		return 0, err
	}
	return w.stream.Write(w, p)
}

// checkSize returns an error if the upload exceeds its announced size.
func (w *writer) checkSize(more int64) error {
	if w.size >= 0 && w.sent+more > w.size {
		return w.parts.Fail(fmt.Errorf("s3: the data exceed the announced size of %d bytes", w.size))
	}
	return w.parts.Err()
}

// StartPart begins to send one part.
func (w *writer) StartPart(bufs ...[]byte) (wait func() error) {
	n, err := w.checkPart(bufs)
	if n == 0 || err != nil {
		return func() error { return err }
	}
	w.lastPartSent = n < w.PartSize()
	w.sent += n
	p := w.upload.addPart()
	return w.parts.Start(w.ctx, n, func(ctx context.Context, c backends.Call) error {
		return w.upload.sendPart(ctx, c, p, bufs)
	})
}

// checkPart returns the size of a part, or an error if the part is not allowed.
func (w *writer) checkPart(bufs [][]byte) (n int64, err error) {
	if err := w.startUpload(w.ctx); err != nil {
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
	case len(w.upload.parts) == backends.MaxParts:
		err = fmt.Errorf("s3: %w: set a larger part_size", backends.ErrTooManyParts)
	}
	return n, w.parts.Fail(err)
}

// Locator returns the location that the object has after Commit.
func (w *writer) Locator() backends.Locator { return w.at }

// Commit sends the last part and completes the upload.
func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	switch err := w.parts.Err(); {
	case err != nil:
		return backends.Locator{}, err
	case w.done:
		return backends.Locator{}, errEnded
	case ctx.Err() != nil:
		return backends.Locator{}, context.Cause(ctx)
	}
	if err := w.startUpload(ctx); err != nil {
		return backends.Locator{}, err
	}
	defer context.AfterFunc(ctx, func() { w.stop(context.Cause(ctx)) })()
	if err := cmp.Or(w.stream.Flush(w), w.parts.Wait()); err != nil {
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
	w.stop(errEnded)
	return w.Locator(), nil
}

// Cancel has its own timeout, because the context of the writes may have ended.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.done = true
	_ = w.parts.Fail(errEnded)
	w.stop(errEnded)
	w.stream.Drop()
	if w.upload == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), abortTimeout)
	defer cancel()
	err := w.s.abortUpload(ctx, w.s.config.Bucket, w.key, w.upload.id)
	if err != nil && !errors.Is(err, errNoUpload) {
		return err
	}
	return nil
}
