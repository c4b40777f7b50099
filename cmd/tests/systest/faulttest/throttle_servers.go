//go:build servers

package faulttest

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// ThrottlingProxy is a proxy for the Image API of a node. It counts image data, and can slow
// it down or damage it.
type ThrottlingProxy struct {
	Addr  string
	To    atomic.Pointer[string] // host:port
	Rate  atomic.Int64           // bytes per second for each response; 0: unlimited
	Hold  atomic.Int64           // when Sent reaches this number, no data passes until Hold is 0; 0: never
	Flip  atomic.Int64           // number of bytes between two flipped bits; 0: none
	Sent  atomic.Int64
	Flips atomic.Int64

	Requests atomic.Int64
}

// NewThrottlingProxy starts a proxy. The caller sets To before the first request.
func NewThrottlingProxy(t *testing.T) *ThrottlingProxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &ThrottlingProxy{Addr: ln.Addr().String()}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: *p.To.Load()})
			r.Out.Host = r.In.Host
			p.Requests.Add(1)
		},
		ModifyResponse: func(r *http.Response) error {
			isData := r.StatusCode == http.StatusOK || r.StatusCode == http.StatusPartialContent // nodes also ask for permissions there
			if isData && r.Request.Method == "GET" && strings.HasSuffix(r.Request.URL.Path, "/file") {
				r.Body = &throttledReader{ReadCloser: r.Body, p: p}
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	srv := &http.Server{Handler: proxy}
	go srv.Serve(ln)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if srv.Shutdown(ctx) != nil {
			srv.Close()
		}
	})
	return p
}

type throttledReader struct {
	io.ReadCloser
	p  *ThrottlingProxy
	at int64
}

func (b *throttledReader) Read(buf []byte) (int, error) {
	for most := b.p.Hold.Load(); most > 0 && b.p.Sent.Load() >= most; most = b.p.Hold.Load() {
		time.Sleep(time.Millisecond)
	}
	if rate := b.p.Rate.Load(); rate > 0 {
		buf = buf[:min(len(buf), 64<<10)]
		time.Sleep(time.Duration(len(buf)) * time.Second / time.Duration(rate))
	}
	n, err := b.ReadCloser.Read(buf)
	if every := b.p.Flip.Load(); every > 0 && n > 0 && b.at/every != (b.at+int64(n))/every {
		buf[n-1] ^= 0x10
		b.p.Flips.Add(1)
	}
	b.at += int64(n)
	b.p.Sent.Add(int64(n))
	return n, err
}
