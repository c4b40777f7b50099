package api

import (
	"cmp"
	"context"
	"io"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"glimpse/proxy/images/operations"
	"glimpse/proxy/sending/clientconn"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// In a distant network, the rate of one connection is limited. So a client can send an image in parts over several
// connections to the same node. The first request has the first part and the size of the image, and ends like an
// ordinary upload. The others have one part each. partsBody puts them in order, as a single body for hashes, stores,
// quotas and the cleanup.

const (
	uploadPartSize = 4 << 20 // also in package imageapi and in proxy/PROTOCOLS.md
	// maxPartBuffers limits the parts of all uploads that are in memory, to 64 MiB. This memory
	// does not belong to the cache. docs/configuration.md names it.
	maxPartBuffers = 16
	// maxPartWindow and minPartWindow limit the parts of one upload that are in memory.
	maxPartWindow = 8
	minPartWindow = 2
	// uploadStartTimeout is the time that a part waits for the first request of its upload.
	uploadStartTimeout = 5 * time.Second
	uploadKeyHeader    = "X-Glimpse-Upload"
)

// partedUploads are the running uploads in parts.
type partedUploads struct {
	partSize int64

	mu      sync.Mutex
	buffers int64                 // that no upload has reserved
	running map[string]*partsBody // by image id
	changed chan struct{}         // closed and replaced when an upload begins
}

// newPartedUploads limits the memory to a quarter of the runtime's memory limit, if that is less
// than maxPartBuffers. A small node therefore refuses uploads in parts.
func newPartedUploads() *partedUploads {
	return &partedUploads{
		partSize: uploadPartSize, buffers: min(maxPartBuffers, debug.SetMemoryLimit(-1)/4/uploadPartSize),
		running: map[string]*partsBody{}, changed: make(chan struct{}),
	}
}

// add begins an upload and reserves up to half of the free buffers, so that a further upload finds some.
func (u *partedUploads) add(id string, b *partsBody) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.running[id] != nil {
		return image.Errorf(image.Conflict, "Another upload to image %s is running.", id)
	}
	window := min(maxPartWindow, u.buffers/2)
	if window < minPartWindow {
		return image.Errorf(image.Unavailable, "This node has no memory for another upload in parts. Send the image in one request.")
	}
	b.window = window
	u.buffers -= window
	u.running[id] = b
	close(u.changed)
	u.changed = make(chan struct{})
	return nil
}

// remove ends an upload that add has accepted.
func (u *partedUploads) remove(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.buffers += u.running[id].window
	delete(u.running, id)
}

// await returns the upload to an image. The first request may arrive after those with further parts.
func (u *partedUploads) await(ctx context.Context, id string) (*partsBody, error) {
	ctx, cancel := context.WithTimeout(ctx, uploadStartTimeout)
	defer cancel()
	for {
		u.mu.Lock()
		b, changed := u.running[id], u.changed
		u.mu.Unlock()
		if b != nil {
			return b, nil
		}
		if pause.Until(ctx, changed) != nil {
			return nil, errNoPartedUpload
		}
	}
}

var (
	errNoPartedUpload = image.Errorf(image.Conflict, "This node receives no parts of this upload.")
	errPartReplaced   = image.Errorf(image.Conflict, "A newer request sends this part.")
)

// partsBody is the body of an upload from its second part on. Only one goroutine may call Read.
type partsBody struct {
	user, project string
	key           string // chosen by the client; all requests of an upload have the same
	partSize      int64
	size          int64 // of the image
	window        int64 // number of parts from next on that may be in memory
	progress      *clientconn.Progress
	current       []byte // data that Read returns next

	mu        sync.Mutex
	next      int64                        // first part that Read has not returned completely
	arrived   map[int64][]byte             // complete parts from next on
	receiving map[int64]bool               // parts that a request writes to a buffer
	senders   map[int64]*clientconn.Reader // of the newest request for each part; they can be interrupted
	free      [][]byte                     // buffers for further parts
	err       error                        // why the upload has ended
	changed   chan struct{}                // closed and replaced at each change
}

func newPartsBody(r *request, size int64) *partsBody {
	b := &partsBody{
		user: r.caller.UserID, project: r.caller.ProjectID, key: r.header(uploadKeyHeader), partSize: r.server.partedUploads.partSize, size: size, next: 1,
		arrived: map[int64][]byte{}, receiving: map[int64]bool{}, senders: map[int64]*clientconn.Reader{},
		changed: make(chan struct{}),
	}
	b.progress = r.server.bodies.NewProgress(b.project, r.transfer.Meter(), func() {
		b.end(image.Errorf(image.Timeout, "The upload was cut, because too many transfers paused. Try again later."))
	})
	return b
}

// partLength returns the length of a part, or 0 if there is no such part.
func (b *partsBody) partLength(n int64) int64 {
	if n < 0 || n > b.size/b.partSize {
		return 0
	}
	return min(b.partSize, b.size-n*b.partSize)
}

func (b *partsBody) notifyLocked() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// end ends the upload and all requests that send its parts.
func (b *partsBody) end(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return
	}
	b.err = err
	for _, s := range b.senders {
		s.Interrupt()
	}
	b.notifyLocked()
}

// addSender registers a request. It interrupts another one with the same part, which its client has given up.
func (b *partsBody) addSender(n int64, s *clientconn.Reader) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if old := b.senders[n]; old != nil {
		old.Interrupt()
	}
	b.senders[n] = s
	b.notifyLocked()
}

func (b *partsBody) removeSender(n int64, s *clientconn.Reader) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.senders[n] == s {
		delete(b.senders, n)
	}
}

// senderErrorLocked returns an error if a request must not send its part any more.
func (b *partsBody) senderErrorLocked(n int64, s *clientconn.Reader) error {
	switch {
	case b.err != nil:
		return errNoPartedUpload // the first request returns the reason
	case b.senders[n] != s:
		return errPartReplaced
	}
	return nil
}

// beginPart waits until the part may be received. It returns its buffer, or nil if the part has arrived before.
func (b *partsBody) beginPart(ctx context.Context, n int64, s *clientconn.Reader) ([]byte, error) {
	for {
		b.mu.Lock()
		err, changed := b.senderErrorLocked(n, s), b.changed
		arrived := n < b.next || b.arrived[n] != nil
		var buf []byte
		if err == nil && !arrived && !b.receiving[n] && n < b.next+b.window {
			b.receiving[n] = true
			buf = b.takeBufferLocked()
		}
		b.mu.Unlock()
		if err != nil || arrived || buf != nil {
			return buf, err
		}
		if err := pause.Until(ctx, changed); err != nil {
			return nil, err
		}
	}
}

// takeBufferLocked returns a buffer for a part. Each belongs to another part of the window, so there are never more.
func (b *partsBody) takeBufferLocked() []byte {
	last := len(b.free) - 1
	if last < 0 {
		return make([]byte, b.partSize)
	}
	buf := b.free[last]
	b.free = b.free[:last]
	return buf
}

// receivePart reads a part into its buffer. After an error, the client may send the part again.
func (b *partsBody) receivePart(n int64, body *clientconn.Reader, buf []byte) error {
	_, err := io.ReadFull(body, buf[:b.partLength(n)])
	if err == nil {
		_, err = body.Read(make([]byte, 1)) // finds the end of the body
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.receiving, n)
	b.notifyLocked()
	ended := b.senderErrorLocked(n, body)
	if body.IsComplete() && ended == nil {
		b.arrived[n] = buf[:b.partLength(n)]
		return nil
	}
	b.free = append(b.free, buf)
	return cmp.Or(ended, err)
}

// Read implements io.Reader.
func (b *partsBody) Read(p []byte) (int, error) {
	if len(b.current) == 0 {
		if b.partLength(b.next) == 0 {
			return 0, io.EOF
		}
		if err := b.awaitPart(); err != nil {
			return 0, err
		}
	}
	k := copy(p, b.current)
	if b.current = b.current[k:]; len(b.current) == 0 {
		b.mu.Lock()
		b.free = append(b.free, b.arrived[b.next][:b.partSize])
		delete(b.arrived, b.next)
		b.next++
		b.notifyLocked()
		b.mu.Unlock()
	}
	return k, nil
}

// awaitPart waits for the next part. The requests with parts measure the rate, so only a complete pause counts.
func (b *partsBody) awaitPart() error {
	end := time.NewTimer(time.Until(b.progress.StartWait()))
	defer end.Stop()
	for {
		b.mu.Lock()
		err, changed := b.err, b.changed
		b.current = b.arrived[b.next]
		b.mu.Unlock()
		if err != nil || b.current != nil {
			_ = b.progress.EndWait(b.partSize)
			return err
		}
		select {
		case <-changed:
		case <-end.C:
			_ = b.progress.EndWait(0)
			return image.Errorf(image.Timeout, "The next part did not arrive within %s.", b.progress.MaxPause())
		}
	}
}

// uploadFirstPart begins an upload in parts, and responds when the image is stored.
func uploadFirstPart(u *upload) error {
	r := u.request
	if err := u.checkUpload(); err != nil {
		return err
	}
	size, err := strconv.ParseInt(r.header("X-Glimpse-Image-Size"), 10, 64)
	if err != nil || size < 0 {
		return image.Errorf(image.Invalid, "X-Glimpse-Image-Size is not the size of the image.")
	}
	if size > r.server.cfg.Limits.SizeCap {
		return image.Errorf(image.TooLarge, "Image exceeds the size limit of %d bytes.", r.server.cfg.Limits.SizeCap)
	}
	if key := r.header(uploadKeyHeader); key == "" || len(key) > 100 {
		return image.Errorf(image.Invalid, "%s must be a random text with at most 100 bytes.", uploadKeyHeader)
	}
	b := newPartsBody(r, size)
	defer b.progress.Stop()
	if u.size != b.partLength(0) {
		return image.Errorf(image.Invalid, "Part 0 must have %d bytes.", b.partLength(0))
	}
	if err := r.server.partedUploads.add(u.image.ID, b); err != nil {
		return err
	}
	defer r.server.partedUploads.remove(u.image.ID)
	defer b.end(errNoPartedUpload) // before remove: the memory of the parts is free only then
	err = u.receiveBody(r.requestedStore(), func(ctx context.Context, data operations.Upload) (image.Image, error) {
		interrupt := data.Interrupt
		data.Body, data.Announced = io.MultiReader(data.Body, b), size
		data.Interrupt = func() {
			b.end(errNoPartedUpload)
			if interrupt != nil {
				interrupt()
			}
		}
		return u.track(r.server.cfg.Uploader.Upload)(ctx, data)
	})
	return r.respondNoContent(err)
}

// uploadPart receives a further part. The response means that the client need not send the part
// again; only the response to the first request means that the image is stored.
func uploadPart(r *request) error {
	m, err := r.loadImage("upload_image")
	if err != nil {
		return err
	}
	if m.Status != image.Queued && m.Status != image.Saving {
		return errNoPartedUpload
	}
	b, err := r.server.partedUploads.await(r.ctx, m.ID)
	if err != nil {
		return err
	}
	//mutate:false TestOnlyTheUploaderSendsParts
	if b.user != r.caller.UserID || b.project != r.caller.ProjectID {
		return errNoPartedUpload
	}
	//mutate:false TestOnlyTheUploaderSendsParts
	if b.key != r.header(uploadKeyHeader) {
		return errNoPartedUpload
	}
	raw, err := r.pathParam("part")
	if err != nil {
		return err
	}
	n, err := strconv.ParseInt(raw, 10, 64)
	length, _ := r.declaredSize() // no part has the size 0
	stream := r.http.RequestBodyStream()
	if err != nil || n < 1 || b.partLength(n) == 0 || length != b.partLength(n) || stream == nil {
		return image.Errorf(image.Invalid, "The image has no such part, or the part has another size.")
	}
	body := r.openUploadBody(stream, nil)
	defer body.Stop()
	b.addSender(n, body)
	buf, err := b.beginPart(r.ctx, n, body)
	if buf != nil {
		err = b.receivePart(n, body, buf)
	}
	b.removeSender(n, body)
	if err != nil || body.IsInterrupted() {
		r.http.Response.SetConnectionClose()
	}
	return r.respondNoContent(err)
}
