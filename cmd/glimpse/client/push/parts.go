package push

import (
	"bytes"
	"context"
	"crypto/sha512"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"

	"golang.org/x/sync/errgroup"
)

// endTimeout is the time in which the first request must end after a refused part. Tests shorten it.
var endTimeout = 5 * time.Second

// requeueTimeout is the time in which a node must notice that the client has given up an upload in parts.
const requeueTimeout = 20 * time.Second

var errPartsSpread = imageapi.Errorf(imageapi.Unreachable,
	"the parts of the file did not reach the same node; use --streams 1")

// partsUpload sends a file over several connections to one node; see proxy/PROTOCOLS.md.
type partsUpload struct {
	Config
	node    imageapi.Node
	id, key string
	next    atomic.Int64  // next part to send
	ended   chan struct{} // closed when the first request has ended
	digest  []byte        // SHA-512 hash of the file

	compresses bool // parts are compressed while the link is slow
	link       imageapi.UploadLink

	offered   atomic.Int64 // size of the parts that were sent to their end at least once
	isRefused atomic.Bool  // the node has refused the only copy of a part

	mu     sync.Mutex
	timer  *time.Timer // cancels the upload if no data moves for too long
	sent   int64       // bytes
	closed bool        // true: no more reads are allowed
}

// sendsParts reports whether the file is sent in parts.
func (c Config) sendsParts() bool {
	return c.Streams > 1 && c.File != nil && c.Size > imageapi.UploadPartSize && !c.stages()
}

// findNodeForParts returns the nearest address at which all parts reach the same node. Only the endpoint can be a load
// balancer: the other nodes have identified themselves. Without ok, the file needs an ordinary upload.
func (c Config) findNodeForParts(ctx context.Context) (_ imageapi.Node, ok bool) {
	if !c.sendsParts() {
		return imageapi.Node{}, false
	}
	for _, n := range c.Nodes {
		if n.URL != c.Session.Endpoint || !c.Session.SpreadsRequests(ctx, c.Streams+1) {
			return n, true
		}
	}
	c.warn("--streams has no effect: the load balancer spreads requests over several nodes, " +
		"and this machine reaches no node directly")
	return imageapi.Node{}, false
}

func (c Config) warn(text string) {
	if c.Warn != nil {
		c.Warn(text)
	}
}

// uploadParts uploads the file.
func (c Config) uploadParts(ctx context.Context, id string, n imageapi.Node) (*partsUpload, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	u := &partsUpload{Config: c, node: n, id: id, key: uuid.New().String(), ended: make(chan struct{})}
	u.next.Store(1)
	u.timer = c.newStallTimer(ctx, id, u.isComplete, cancel)
	u.compresses = c.mayCompress(ctx, n)

	g, gctx := errgroup.WithContext(ctx)
	accepted, accept := context.WithCancel(gctx) // ends when the node requests the first part
	defer accept()
	firstSent, endFirst := context.WithCancel(gctx)
	defer endFirst()
	g.Go(func() error {
		<-accepted.Done()
		h := sha512.New()
		if _, err := io.Copy(h, &contextReader{gctx, io.NewSectionReader(c.File, 0, c.Size)}); err != nil {
			return imageapi.Wrap(imageapi.Failed, err, "can't read the file")
		}
		u.digest = h.Sum(nil)
		return nil
	})
	for i := range c.Streams {
		begin := accepted
		if i == 0 {
			begin = firstSent // the connection of the first part is idle from then on
		}
		g.Go(func() error {
			<-begin.Done()
			return u.sendParts(gctx)
		})
	}
	g.Go(func() error {
		defer close(u.ended)
		return c.Session.UploadFirstPart(gctx, n.URL, id, u.key, c.Store, u.newPart(0, accept, endFirst), c.Size)
	})
	err := g.Wait()
	u.close(err)
	return u, err
}

// acceptsPlainUpload reports whether the upload in parts has failed with err, and an ordinary upload may follow.
func (u *partsUpload) acceptsPlainUpload(ctx context.Context, err error) bool {
	if errors.Is(err, errPartsSpread) {
		u.warn("the parts of the file did not reach the same node, so the upload begins again with one connection")
		return u.Attributes["id"] != nil && u.awaitQueued(ctx, u.id) // otherwise a new image needs no wait
	}
	// A node in front of another service passes parts on, and that service may refuse compressed ones.
	if u.compresses && imageapi.StatusOf(err) == http.StatusBadRequest && !u.mayHaveArrived() {
		return u.awaitQueued(ctx, u.id)
	}
	return imageapi.MayLackExtension(err) && u.isQueued(ctx, u.id)
}

func (c Config) isQueued(ctx context.Context, id string) bool {
	m, err := c.Session.ShowImage(ctx, id)
	return err == nil && m.Status == "queued"
}

// awaitQueued reports whether the image accepts data again after an upload that the client has cancelled.
func (c Config) awaitQueued(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, requeueTimeout)
	defer cancel()
	for {
		m, err := c.Session.ShowImage(ctx, id)
		if err != nil || m.Status != "saving" && m.Status != "uploading" || pause.For(ctx, firstRetryDelay) != nil {
			return err == nil && m.Status == "queued"
		}
	}
}

// mayHaveArrived reports whether the node may have all parts. Unlike isComplete, it counts a part whose answer
// was lost.
func (u *partsUpload) mayHaveArrived() bool { return u.offered.Load() == u.Size && !u.isRefused.Load() }

func (u *partsUpload) isComplete() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sent == u.Size
}

// close prevents further reads. After an error, it takes back the progress.
func (u *partsUpload) close(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.timer.Stop()
	u.closed = true
	if err != nil {
		u.Progress(-u.sent)
	}
}

// sendParts sends parts until none is left.
func (u *partsUpload) sendParts(ctx context.Context) error {
	for ctx.Err() == nil {
		i := u.next.Add(1) - 1
		if i*imageapi.UploadPartSize >= u.Size {
			return nil
		}
		part := u.newPart(i, func() {}, func() {})
		attempts, began := 0, time.Now()
		err := imageapi.Retry(ctx, func() error {
			attempts++
			return u.Session.UploadPart(ctx, u.node.URL, u.id, u.key, i, part)
		})
		if attempts == 1 && imageapi.StatusOf(err) != 0 && imageapi.CodeOf(err) != imageapi.Unreachable {
			u.isRefused.Store(true)
		}
		if imageapi.IsConflict(err) {
			return u.awaitEnd(ctx)
		}
		if err != nil {
			return err
		}
		if part.Size >= part.DecodedSize/maxRatio { // the time of a smaller body is only latency
			u.link.Measure(part.Size, time.Since(began)/time.Duration(u.Streams))
		}
	}
	return context.Cause(ctx)
}

// awaitEnd waits until the first request returns the reason why the node accepts no more parts.
func (u *partsUpload) awaitEnd(ctx context.Context) error {
	select {
	case <-u.ended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(endTimeout):
		return errPartsSpread
	}
}

func (u *partsUpload) partLength(i int64) int64 {
	return min(u.Size-i*imageapi.UploadPartSize, imageapi.UploadPartSize)
}

// newPart returns the body for a part. begin is called before the first read, and end after the last one.
func (u *partsUpload) newPart(i int64, begin, end func()) imageapi.Part {
	var last *partReader
	size := u.partLength(i)
	whole := sync.OnceFunc(func() { u.offered.Add(size); end() })
	body := io.NewSectionReader(u.File, i*imageapi.UploadPartSize, size)
	if u.compresses && !u.link.IsFast() {
		if frame := compressPart(body); frame != nil {
			body = io.NewSectionReader(bytes.NewReader(frame), 0, int64(len(frame)))
		}
	}
	return imageapi.Part{Size: body.Size(), DecodedSize: size, Begin: func() (io.Reader, error) {
		if last != nil {
			last.discard()
		}
		data := io.NewSectionReader(body, 0, body.Size())
		last = &partReader{upload: u, begin: begin, end: whole, size: body.Size(), decodedSize: size, data: data}
		return last, nil
	}}
}

// partReader counts the data that the HTTP client reads, also after the end of its request.
type partReader struct {
	upload      *partsUpload
	begin, end  func()
	data        io.Reader
	size        int64 // of data
	decodedSize int64

	// guarded by upload.mu
	count     int64
	discarded bool
}

// Read implements io.Reader for the HTTP client.
func (r *partReader) Read(p []byte) (int, error) {
	r.begin()
	n, err := r.data.Read(p)
	u := r.upload
	u.mu.Lock()
	defer u.mu.Unlock()
	if r.discarded || u.closed {
		return 0, errBodyClosed
	}
	before := r.progressLocked()
	r.count += int64(n)
	u.addSentLocked(r.progressLocked() - before)
	if r.count == r.size {
		r.end()
	} else if errors.Is(err, io.EOF) {
		err = errTruncated
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = imageapi.Wrap(imageapi.Failed, err, "can't read the file")
	}
	return n, err
}

// progressLocked returns the bytes of the file for which the reads stand.
func (r *partReader) progressLocked() int64 { return r.count * r.decodedSize / r.size }

// discard takes back the progress, because the part will be sent again.
func (r *partReader) discard() {
	r.upload.mu.Lock()
	defer r.upload.mu.Unlock()
	r.discarded = true
	r.upload.addSentLocked(-r.progressLocked())
}

func (u *partsUpload) addSentLocked(n int64) {
	if n == 0 || u.closed {
		return
	}
	u.sent += n
	wait := u.StallTimeout
	if u.sent == u.Size {
		wait = max(wait, answerTimeout)
	}
	u.timer.Reset(wait)
	u.Progress(n)
}

// contextReader ends with its context.
type contextReader struct {
	ctx  context.Context
	from io.Reader
}

func (r *contextReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.from.Read(p)
}
