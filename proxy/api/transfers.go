package api

import (
	"context"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/sending/clientconn"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Transfer is a running upload or download.
type Transfer struct {
	ImageID, ImageName string
	Client             string // its address
	Caller             identity.Identity
	Upload             bool
	Partial            bool  // a download of a part of the image
	Done, Size         int64 // bytes that have arrived; Size is -1 if the size of an upload is unknown
	Start              time.Time
	Rate               int64         // bytes per second, in the last seconds
	Idle               time.Duration // since the last byte; 0 unless the pause is unusual for this transfer
}

// transfer has the parts of a Transfer that never change.
type transfer struct {
	Transfer
	arrived func() int64
	out     *clientconn.Writer // nil for uploads
	rate    recentRate
}

// runningTransfers are the uploads and downloads that have not ended.
type runningTransfers struct {
	mu  sync.Mutex
	all map[*transfer]struct{}
}

// addTransfer completes t with the image and the client of the request.
func (r *request) addTransfer(m image.Image, t *transfer) *transfer {
	t.ImageID, t.ImageName, t.Start = m.ID, nameOrEmpty(m.Name), time.Now()
	t.Client, t.Caller = r.server.clientAddress(r.http), r.caller.Identity
	running := &r.server.transfers
	running.mu.Lock()
	defer running.mu.Unlock()
	if running.all == nil {
		running.all = map[*transfer]struct{}{}
	}
	running.all[t] = struct{}{}
	return t
}

func nameOrEmpty(name *string) string {
	if name == nil {
		return ""
	}
	return *name
}

// remove ends a transfer. nil is allowed.
func (t *runningTransfers) remove(r *transfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, r)
}

func (t *runningTransfers) list() []*transfer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.all))
}

func (t *transfer) measure() Transfer {
	now := t.Transfer
	now.Done, now.Rate, now.Idle = t.rate.add(time.Since(t.Start), t.arrived())
	return now
}

// Transfers returns the running uploads and downloads. Their rates need MeasureTransfers.
func (s *Server) Transfers() (all []Transfer) {
	for _, t := range s.transfers.list() {
		all = append(all, t.measure())
	}
	return all
}

// MeasureTransfers follows the progress of the transfers until ctx ends, so that the first call of Transfers already
// has recent rates.
func (s *Server) MeasureTransfers(ctx context.Context) {
	for pause.For(ctx, rateStep) == nil {
		for _, t := range s.transfers.list() {
			t.measure()
		}
	}
}

// track lists the response body in Server.Transfers. Only the bytes that the client's machine has acknowledged
// count, because the send buffer can hold the data of several minutes.
func (d *download) track() *transfer {
	r, size := d.request, d.part.N
	conn, out, delivered := r.http.Conn(), r.responseStream.out, r.responseStream.delivered
	var before uint64 // of earlier responses
	if info := clientconn.TCPInfo(conn); info != nil {
		before = info.Bytes_acked
	}
	return r.addTransfer(d.image, &transfer{Partial: size != d.size, Size: size, out: out, arrived: func() int64 {
		info := clientconn.TCPInfo(conn)
		if info == nil {
			return delivered.Load()
		}
		acked := int64(info.Bytes_acked - before)
		if delivered != &out.Sent { // the body is compressed
			return int64(float64(delivered.Load()) * min(1, float64(acked)/float64(out.Sent.Load()+1)))
		}
		return min(acked, size) // the header and TLS add a few bytes
	}})
}

// SendsImage reports whether a download of the image runs.
func (s *Server) SendsImage(id string) bool {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	for t := range s.transfers.all {
		if !t.Upload && t.ImageID == id {
			return true
		}
	}
	return false
}

// ActiveDownloads returns the number of downloads that don't pause. It includes those that wait for their first byte:
// else a node with a cold cache would look idle, and get most clients of a storm.
func (s *Server) ActiveDownloads() int {
	n := int(s.opening.Load())
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	for t := range s.transfers.all {
		if !t.Upload && !t.out.IsPaused() {
			n++
		}
	}
	return n
}

// storeFunc stores the data of an upload.
type storeFunc func(context.Context, operations.Upload) (image.Image, error)

// track returns a function that lists the upload in Server.Transfers while store runs.
func (u *upload) track(store storeFunc) storeFunc {
	r := u.request
	return func(ctx context.Context, data operations.Upload) (image.Image, error) {
		b := &countingReader{Reader: data.Body}
		t := r.addTransfer(data.Image, &transfer{Upload: true, Size: data.Announced, arrived: b.count.Load})
		defer r.server.transfers.remove(t)
		defer func() { r.storedBytes = b.count.Load() }()
		data.Body = b
		return store(ctx, data)
	}
}

type countingReader struct {
	io.Reader
	count atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}
