package farstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/secret"
)

// cancelTimeout limits the wait for a worker that removes unfinished data. Afterwards, the caller disposes of the upload.
const cancelTimeout = 10 * time.Second

// Create implements backends.Store. A worker accepts only the key of a running upload of this node.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	imageID, token, _ := backends.ParseImageKey(key)
	l, a, err := s.begin(ctx, message{Op: opCreate, Image: imageID, Upload: token, Size: size})
	if s.fallsBack(err) {
		w, err := s.Store.Create(ctx, key, size)
		//mutate:replace TestOnlyItsZoneFindsAFolderMissing asOutage(err) => err
		return w, asOutage(err)
	}
	if err != nil {
		return nil, err
	}
	w := &writer{ctx: ctx, link: l}
	if err = a.err(); err == nil {
		w.recorded, err = s.loadLocator(ctx, token)
	}
	if err == nil {
		w.at, err = a.At.locator(w.recorded)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return w, nil
}

// loadLocator returns the URL that the worker has recorded for an upload, with the credentials of the store.
func (s *Store) loadLocator(ctx context.Context, token string) (secret.Text, error) {
	up, _, err := s.service.cfg.Registry.LoadUpload(ctx, token)
	return up.Locator, err
}

// writer sends an object to a worker. It does not wait for the worker after a block, so a later call returns the error.
type writer struct {
	ctx      context.Context
	link     *link
	recorded secret.Text
	at       backends.Locator

	publish, holes bool
	begun, ended   bool
	block          []byte
	sent           int64
	failed         error
}

var (
	_ backends.PublicWriter = (*writer)(nil)
	_ backends.SparseWriter = (*writer)(nil)
	_ backends.RemoteWriter = (*writer)(nil)
)

func (w *writer) Locator() backends.Locator { return w.at }

// HasWorker marks a writer whose store is watched by the worker.
func (*writer) HasWorker() {}

// Publish ignores the claim, because the worker asks the database for the name itself.
func (w *writer) Publish(backends.Claim) { w.publish = true }

func (w *writer) LeaveHoles() { w.holes = true }

// note keeps the first error. Each message that arrives unasked is an error.
func (w *writer) note(m message) { w.failed = cmp.Or(w.failed, m.err()) }

// call returns the answer to a message.
func (w *writer) call(ctx context.Context, q message) (message, error) {
	if err := w.link.send(ctx, q, w.note); err != nil {
		return message{}, err
	}
	for {
		a, err := w.link.receive(ctx)
		if err != nil || a.Op == q.Op {
			return a, cmp.Or(err, a.err())
		}
		w.note(a)
	}
}

func (w *writer) PublicName(ctx context.Context, _ string) (backends.PublicName, error) {
	a, err := w.call(ctx, message{Op: opName})
	if err != nil {
		return backends.PublicName{}, err
	}
	at, err := a.At.locator(w.recorded)
	return backends.PublicName{At: at, Identity: a.Identity}, err
}

// start begins the upload at the worker, and returns the first error of the writer.
func (w *writer) start() error {
	if !w.begun {
		w.begun = true
		_, w.failed = w.call(w.ctx, message{Op: opBegin, Publish: w.publish, Holes: w.holes})
	}
	return w.failed
}

func (w *writer) Write(b []byte) (n int, err error) {
	for w.start() == nil && n < len(b) {
		k := min(len(b)-n, blockSize-len(w.block))
		w.block, n = append(w.block, b[n:n+k]...), n+k
		if len(w.block) == blockSize {
			w.flush(w.ctx)
		}
	}
	return n, w.failed
}

func (w *writer) WriteHole(n int64) error {
	if w.start() == nil {
		//mutate:delete TestZerosKeepTheirPlace
		w.flush(w.ctx)
		w.sendData(w.ctx, message{Op: opData, Off: w.sent, Zeros: n}, n)
	}
	return w.failed
}

func (w *writer) flush(ctx context.Context) {
	if len(w.block) > 0 {
		w.sendData(ctx, dataMessage(w.sent, w.block), int64(len(w.block)))
		w.block = w.block[:0]
	}
}

func (w *writer) sendData(ctx context.Context, m message, size int64) {
	w.sent += size
	err := cmp.Or(context.Cause(ctx), context.Cause(w.link.ctx))
	if err == nil {
		err = w.link.send(ctx, m, w.note)
	}
	w.failed = cmp.Or(w.failed, err)
}

func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	if w.start() == nil {
		w.flush(ctx)
	}
	if err := cmp.Or(w.failed, context.Cause(ctx)); err != nil {
		return backends.Locator{}, err
	}
	a, err := w.call(ctx, message{Op: opCommit, Size: w.sent})
	if err != nil {
		w.failed = err
		return backends.Locator{}, err
	}
	w.end()
	return a.At.locator(w.recorded)
}

// Cancel returns an error unless the worker has confirmed that the data is gone.
func (w *writer) Cancel() error {
	if w.ended {
		return nil
	}
	defer w.end()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), cancelTimeout)
	defer cancel()
	//mutate:replace TestUnconfirmedCancelIsAnError err != nil => false
	if _, err := w.call(ctx, message{Op: opCancel}); err != nil {
		return fmt.Errorf("the other node has not confirmed the removal of the data: %w", err)
	}
	return nil
}

func (w *writer) end() {
	w.link.close()
	w.begun, w.ended, w.failed = true, true, errors.New("the upload has already ended")
}
