package imageapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"glimpse/proxy/sending/clientconn"
)

// AcceptsZstd reports whether a node at base has compressed uploads. Behind a load balancer, the next request can
// still reach a service without them.
func (s *Session) AcceptsZstd(ctx context.Context, base string) bool {
	if known, ok := s.zstdNodes.Load(base); ok {
		return known == true
	}
	var service struct{ Codings []string }
	err := s.callJSON(ctx, request{method: "GET", base: base, path: extensionPrefix + "uploads"}, http.StatusOK, &service)
	if err != nil || !slices.Contains(service.Codings, "zstd") {
		return false
	}
	s.zstdNodes.LoadOrStore(base, true)
	return true
}

// AvoidZstd makes AcceptsZstd false from now on.
func (s *Session) AvoidZstd(base string) { s.zstdNodes.Store(base, false) }

// ZstdUpload describes a compressed upload in one request.
type ZstdUpload struct {
	Base, ImageID string
	Key           string // random
	Store         string // "" for the default store
	IsStaged      bool
	Size          int64 // before the compression; -1 if unknown
}

// UploadZstd is UploadData or StageData for a zstd stream.
func (s *Session) UploadZstd(ctx context.Context, u ZstdUpload, begin func() (io.Reader, error)) error {
	h, name := http.Header{"X-Glimpse-Upload": {u.Key}}, "/file.zst"
	if u.IsStaged {
		name = "/stage.zst"
	} else if u.Store != "" {
		h.Set("X-Image-Meta-Store", u.Store)
	}
	if u.Size >= 0 {
		h.Set(decodedSizeHeader, strconv.FormatInt(u.Size, 10))
	}
	return s.sendBody(ctx, request{base: u.Base, path: diskPath(u.ImageID) + name, header: h, newUpload: begin, size: -1})
}

const decodedSizeHeader = "X-Openstack-Image-Size"

// UploadProgress is the state of a running ZstdUpload.
type UploadProgress struct {
	Node     string
	Received int64 // decoded bytes
}

// ShowProgress fails if the answering service does not know the upload. last is an earlier result, or the zero value.
func (s *Session) ShowProgress(ctx context.Context, u ZstdUpload, last UploadProgress) (p UploadProgress, err error) {
	path := extensionPrefix + "uploads/" + url.PathEscape(u.Key) + "?node=" + url.QueryEscape(last.Node)
	return p, s.callJSON(ctx, request{method: "GET", base: u.Base, path: path}, http.StatusOK, &p)
}

// firstProof and maxProof limit the bytes that must pass a link at slowRate until it counts as fast.
const firstProof, maxProof = 1 << 20, 32 << 20

// UploadLink tells whether an upload is faster without compression, by the rule of downloads. But the zero value is a
// slow link, because a socket takes several MiB before anybody waits. It is safe for concurrent use.
type UploadLink struct {
	mu       sync.Mutex
	isFast   bool
	mistakes int // how often the link has turned slow again; each time, it needs a longer proof
	bytes    int64
	waited   time.Duration
}

// Measure notes bytes that have arrived, and the time in which the upload has waited for the link or for its data.
func (l *UploadLink) Measure(bytes int64, waited time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes, l.waited = l.bytes+bytes, l.waited+waited
	isSlow := isSlowRate(l.bytes, l.waited)
	proof := min(int64(firstProof)<<min(2*l.mistakes, 8), maxProof)
	if isSlow && l.waited < measuredWait || !isSlow && l.bytes < proof {
		return
	}
	if isSlow && l.isFast {
		l.mistakes++
	}
	l.isFast, l.bytes, l.waited = !isSlow, 0, 0
}

// IsFast reports whether compression would cost more time than it saves.
func (l *UploadLink) IsFast() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isFast
}

// CountDelivery returns a context for a request. count returns the bytes that the other end of its connection has
// acknowledged since the previous call.
func CountDelivery(ctx context.Context) (_ context.Context, count func() int64) {
	var mu sync.Mutex
	var conn net.Conn
	var counted int64
	count = func() (n int64) {
		mu.Lock()
		defer mu.Unlock()
		if info := clientconn.TCPInfo(conn); info != nil {
			n = int64(info.Bytes_acked) - counted
			counted += n
		}
		return n
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		type wrapper interface{ NetConn() net.Conn }
		mu.Lock()
		conn = got.Conn
		for w, ok := conn.(wrapper); ok; w, ok = conn.(wrapper) {
			conn = w.NetConn()
		}
		mu.Unlock()
		count() // the bytes of earlier requests
	}}), count
}
