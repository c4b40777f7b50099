package swift

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// Create prepares an upload.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	p, err := s.ownObject(ctx, key)
	if err != nil {
		return nil, err
	}
	return s.newWriter(ctx, p, size)
}

var errInvalidKey = errors.New("swift: the key has invalid characters or is too long")

func (s *Store) newWriter(ctx context.Context, p objectRef, size int64) (backends.Writer, error) {
	if !isValidName(p.object) {
		return nil, errInvalidKey
	}
	plan, err := backends.PlanParts(s.config.segmentSize(size), size, true)
	if err != nil {
		return nil, fmt.Errorf("swift: %w", err)
	}
	at := s.locatorFor(p, p.object)
	w := &writer{s: s, object: p, at: at, committedAt: at, upload: newUpload(p.object), size: size, plan: plan}
	w.ctx, w.stop = context.WithCancelCause(ctx)
	w.parts.Window, w.parts.PartSize = s.window, w.PartSize()
	return w, nil
}

const (
	// freeSegments is the number of segments that Swift sends without a pause. Its default rate limit begins after ten
	// segments, and lets the next one pass at once.
	freeSegments = 11
	// minSegment keeps the latency a small share of a request.
	minSegment = 16 << 20
)

// segmentSize returns smaller segments than the configured ones if Glance can read the object as fast. Several of them
// fit into the bytes that an upload may send before it knows the speed of the store.
func (c *Config) segmentSize(size int64) int64 {
	if size < 0 || size < min(c.Small, c.PartSize) || c.Limited {
		return c.PartSize
	}
	return min(max(backends.PartSizeFor(size, freeSegments, chunk.DefaultGeometry.ChunkSize), minSegment), c.PartSize)
}

var _ backends.PartWriter = (*writer)(nil)

// writer uploads an object in segments.
type writer struct {
	s      *Store
	ctx    context.Context
	stop   context.CancelCauseFunc // ends ctx
	object objectRef
	at     backends.Locator // constant, because the registry stores it before the first byte
	upload upload
	size   int64 // -1: unknown

	public      objectRef        // the object with Glance's name
	claim       backends.Claim   // nil unless object is the public one
	committedAt backends.Locator // of object

	plan            backends.PartPlan
	parts           backends.PartGroup
	stream          backends.PartStream
	markerRequested bool   // the marker may exist
	markerExists    bool   // the marker exists
	lastPartSent    bool   // a part was smaller than PartSize
	segments        int    // number of segments that may exist
	written         int64  // bytes in all parts that were begun
	small           []byte // the data of an object without segments
	objectRequested bool   // the object may exist
	done            bool
}

func (w *writer) Locator() backends.Locator { return w.at }

// FitParts implements backends.PartWriter.
func (w *writer) FitParts(largestObject, largestPart int64) { w.plan.Fit(largestObject, largestPart) }

// BorrowFrom implements backends.PartWriter.
func (w *writer) BorrowFrom(lend chunk.Lender) { w.stream.BorrowFrom(lend) }

// AwaitRoom implements backends.PartWriter.
func (w *writer) AwaitRoom(size int64) { w.parts.AwaitRoom(size) }

// PartSize returns the size of the next part.
func (w *writer) PartSize() int64 { return w.plan.Size(w.segments) }

func (w *writer) Write(p []byte) (int, error) {
	if err := w.startUpload(w.ctx); err != nil {
		return 0, err
	}
	if w.size >= 0 && w.written+int64(len(p)) > w.size {
		return 0, w.sizeError()
	}
	return w.stream.Write(w, p)
}

func (w *writer) sizeError() error {
	return fmt.Errorf("swift: the data exceed the announced size of %d bytes", w.size)
}

// startUpload creates the marker, and the container if it is missing.
func (w *writer) startUpload(ctx context.Context) error {
	if err := w.parts.Err(); w.markerExists || err != nil {
		return err
	}
	if w.done {
		return errEnded
	}
	w.markerRequested = true
	err := w.createMarker(ctx)
	if err == nil {
		err = w.s.requireFree(ctx, w.object)
	}
	w.markerExists = err == nil
	return w.parts.Fail(err)
}

// requireFree returns ErrExists if an object has the name.
func (s *Store) requireFree(ctx context.Context, p objectRef) error {
	switch _, err := s.retryRequest(ctx, p, request{method: http.MethodHead, container: p.container, object: p.object}); {
	//mutate:false TestStoreSuite/Glance/the_id
	case err == nil:
		return fmt.Errorf("swift: %w", backends.ErrExists)
	case !errors.Is(err, backends.ErrNotFound):
		return err
	}
	return nil
}

func (w *writer) createMarker(ctx context.Context) error {
	c := request{method: http.MethodPut, container: w.object.container, object: w.upload.markerName()}
	_, err := w.s.retryRequest(ctx, w.object, c)
	if errors.Is(err, backends.ErrNotFound) {
		if !w.s.config.CreateContainer {
			return fmt.Errorf("swift: container %s does not exist; set create_container_on_put to create it", w.object.container)
		}
		createContainer := request{method: http.MethodPut, container: w.object.container}
		if w.s.config.MultiTenant {
			createContainer.header = map[string]string{headerWrite: accessList(w.s.config.AdminTenants)}
		}
		if _, err = w.s.retryRequest(ctx, w.object, createContainer); err == nil {
			_, err = w.s.retryRequest(ctx, w.object, c)
		}
	}
	if err != nil {
		return err
	}
	return w.s.checkConditionalPut(ctx, w.object, c)
}

// checkConditionalPut checks once that the server supports If-None-Match: it must refuse to replace the object of c.
func (s *Store) checkConditionalPut(ctx context.Context, p objectRef, c request) error {
	s.mu.Lock()
	known := !s.config.NoReplace || s.mu.checked
	s.mu.Unlock()
	if known {
		return nil
	}
	c.header = map[string]string{"If-None-Match": "*"}
	_, err := s.retryRequest(ctx, p, c)
	if err == nil {
		return errors.New("swift: this server ignores If-None-Match: set conditional_put to false")
	}
	if !errors.Is(err, backends.ErrChanged) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.checked = true
	return nil
}

// StartPart begins to send a segment.
func (w *writer) StartPart(bufs ...[]byte) (wait func() error) {
	n := int64(0)
	for _, b := range bufs {
		n += int64(len(b))
	}
	if err := w.parts.Fail(w.checkPart(n)); n == 0 || err != nil {
		return w.parts.Err
	}
	w.lastPartSent = n < w.PartSize()
	w.written += n
	if w.lastPartSent && w.segments == 0 && n < w.s.config.Small {
		w.small = slices.Concat(bufs...)
		return w.parts.Err
	}
	w.segments++
	c := request{method: http.MethodPut, container: w.object.container, body: bufs}
	c.object = w.upload.segmentName(w.segments)
	return w.parts.Start(w.ctx, n, func(ctx context.Context, call backends.Call) error {
		c.call = call
		c.header = map[string]string{"ETag": md5Hex(bufs), "Content-Type": "application/octet-stream"}
		_, err := w.s.retryRequest(ctx, w.object, c)
		return err
	})
}

// checkPart returns an error if a part of n bytes is not allowed.
func (w *writer) checkPart(n int64) error {
	switch err := w.startUpload(w.ctx); {
	case n == 0 || err != nil:
		return err
	case w.lastPartSent:
		return errors.New("swift: a part follows the last part")
	case n > w.PartSize():
		return errors.New("swift: the part is larger than PartSize")
	case w.size >= 0 && w.written+n > w.size:
		return w.sizeError()
	case w.segments == backends.MaxParts:
		return fmt.Errorf("swift: %w: set a larger large_object_chunk_size", backends.ErrTooManyParts)
	}
	return nil
}

func md5Hex(bufs [][]byte) string {
	h := md5.New()
	for _, b := range bufs {
		h.Write(b)
	}
	return hex.EncodeToString(h.Sum(nil))
}

var errEnded = errors.New("swift: the upload was aborted or has already ended")

// Commit creates the object, then deletes the marker. Without a marker, another node has aborted the upload.
func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	if w.done {
		return backends.Locator{}, errEnded
	}
	err := w.startUpload(ctx)
	if err == nil {
		err = w.stream.Flush(w)
	}
	if err == nil {
		err = w.parts.Fail(w.finishUpload(ctx))
	}
	if err != nil {
		return backends.Locator{}, err
	}
	w.done = true
	w.stop(errEnded)
	return w.committedAt, nil
}

func (w *writer) finishUpload(ctx context.Context) error {
	if err := w.parts.Wait(); err != nil {
		return err
	}
	if w.size >= 0 && w.written != w.size {
		return fmt.Errorf("swift: received %d bytes, but the announced size is %d", w.written, w.size)
	}
	//mutate:false TestStoreSuite
	if w.claim != nil {
		if err := w.claim(ctx, w.publicName()); err != nil {
			return err
		}
	}
	if err := w.putObject(ctx); err != nil {
		return err
	}
	if err := w.waitUntilVisible(ctx); err != nil {
		return err
	}
	err := w.removeMarker(ctx)
	if errors.Is(err, backends.ErrNotFound) {
		return errEnded
	}
	return err
}

// removeMarker returns ErrNotFound if another node has aborted the upload.
//
// After a lost answer, the repeated DELETE finds no marker either. So the writer first checks that the marker has
// survived the creation of the object. Any later abort deletes the object too. If that abort is still running, the
// registry refuses the upload: nodes abort only uploads that have ended there.
func (w *writer) removeMarker(ctx context.Context) error {
	c := request{method: http.MethodHead, container: w.object.container, object: w.upload.markerName()}
	//mutate:replace TestAbortWinsOverCommit err != nil => err != nil && false
	if _, err := w.s.retryRequest(ctx, w.object, c); err != nil {
		return err
	}
	var sent atomic.Int32 // the HTTP client also repeats requests by itself
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent.Add(1) }}
	c.method = http.MethodDelete
	_, err := w.s.retryRequest(httptrace.WithClientTrace(ctx, trace), w.object, c)
	if errors.Is(err, backends.ErrNotFound) && sent.Load() > 1 {
		//mutate:replace TestAbortWinsOverCommit w.waitUntilVisible(ctx) => nil
		return w.waitUntilVisible(ctx)
	}
	return err
}

// putObject creates the object from its data, or from its segments.
func (w *writer) putObject(ctx context.Context) error {
	c := request{method: http.MethodPut, container: w.object.container, object: w.upload.object, header: map[string]string{
		//mutate:replace TestStoreSuite/Glance/late "If-None-Match": "*", =>
		"If-None-Match": "*", "Content-Type": "application/octet-stream",
		metaUpload: w.upload.id, metaSize: strconv.FormatInt(w.written, 10),
	}}
	if w.segments > 0 {
		c.header[headerDLO] = quotePath(w.object.container) + "/" + quotePath(w.upload.prefix())
	} else {
		c.body = [][]byte{w.small}
		c.header["ETag"] = md5Hex(c.body)
	}
	if !w.s.config.NoReplace { // without If-None-Match, a small gap remains between check and write
		if err := w.s.requireFree(ctx, w.object); err != nil {
			return err
		}
	}
	w.objectRequested = true
	_, err := w.s.retryRequest(ctx, w.object, c)
	if errors.Is(err, backends.ErrChanged) {
		return nil // the answer to an earlier attempt may be lost: waitUntilVisible finds out whose object exists
	}
	return err
}

// waitUntilVisible waits until the server sees all segments, or returns ErrExists for the object of another upload.
func (w *writer) waitUntilVisible(ctx context.Context) error {
	for try := 0; ; try++ {
		h, err := backends.Retries{Patience: w.s.config.Timeout}.Call(ctx, func() (http.Header, error) {
			var h http.Header
			err := w.s.fallback.Do(ctx, backends.Call{}, func() (err error) {
				h, _, err = w.s.headObject(ctx, w.object)
				return err
			})
			return h, err
		})
		if h != nil && h.Get(metaUpload) != w.upload.id {
			w.objectRequested = false
			return fmt.Errorf("swift: %w", backends.ErrExists)
		}
		isFinal := !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, backends.ErrSlowDown)
		if isFinal || try > w.s.config.Retries {
			return err
		}
		if err := pause.For(ctx, 200*time.Millisecond<<min(try, 5)); err != nil {
			return err
		}
	}
}

// cancelTimeout limits Cancel, because the context of the writer may have ended.
const cancelTimeout = time.Minute

// Cancel deletes the unconfirmed object, then the segments, and the marker last.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.stop(errEnded)
	_ = w.parts.Wait() // a running part could create its segment after the removal
	w.stream.Drop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), cancelTimeout)
	defer cancel()
	if w.objectRequested {
		if err := w.s.removeUploaded(ctx, w.object, w.upload); err != nil {
			return err
		}
	}
	names := map[string]bool{}
	for n := range w.segments {
		names[w.upload.segmentName(n+1)] = true
	}
	err := w.s.removeObjects(ctx, w.object, maps.Keys(names))
	if err == nil && w.markerRequested {
		if err = w.s.removeObject(ctx, w.object, w.upload.markerName()); err == nil {
			err = w.s.dropContainer(ctx, w.object)
		}
	}
	if err == nil {
		w.done, w.small = true, nil
	}
	return err
}
