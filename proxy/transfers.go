package proxy

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/clientconn"
	"glimpse/proxy/operations"
	"glimpse/registry/image"
)

// Transfer is a running upload or download.
type Transfer struct {
	ImageID, ImageName string
	Upload             bool
	Partial            bool  // a download of a part of the image
	Done, Size         int64 // bytes; Size is -1 if the size of an upload is unknown
	Start              time.Time
}

// transfer has the current value of Done in done.
type transfer struct {
	Transfer
	done *atomic.Int64
	out  *clientconn.Writer // nil for uploads
}

// runningTransfers are the uploads and downloads that have not ended.
type runningTransfers struct {
	mu  sync.Mutex
	all map[*transfer]struct{}
}

func (t *runningTransfers) add(
	m image.Image, upload, partial bool, size int64, done *atomic.Int64, out *clientconn.Writer,
) *transfer {
	r := &transfer{Transfer{ImageID: m.ID, Upload: upload, Partial: partial, Size: size, Start: time.Now()}, done, out}
	if m.Name != nil {
		r.ImageName = *m.Name
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[*transfer]struct{}{}
	}
	t.all[r] = struct{}{}
	return r
}

// remove ends a transfer. nil is allowed.
func (t *runningTransfers) remove(r *transfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, r)
}

// Transfers returns the running uploads and downloads.
func (s *Server) Transfers() []Transfer {
	t := &s.transfers
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]Transfer, 0, len(t.all))
	for r := range t.all {
		r.Done = r.done.Load()
		all = append(all, r.Transfer)
	}
	return all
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

// trackUpload returns a function that lists the upload in Server.Transfers while store runs.
func (s *Server) trackUpload(store storeFunc) storeFunc {
	return func(ctx context.Context, u operations.Upload) (image.Image, error) {
		b := &countingReader{Reader: u.Body}
		defer s.transfers.remove(s.transfers.add(u.Image, true, false, u.Announced, &b.count, nil))
		u.Body = b
		return store(ctx, u)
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
