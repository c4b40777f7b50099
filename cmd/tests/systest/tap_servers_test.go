//go:build servers

package systest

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

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// throttlingProxy is a proxy for the Image API of a node. It counts image data, and can slow
// it down or damage it.
type throttlingProxy struct {
	Addr  string
	to    atomic.Pointer[string] // host:port
	rate  atomic.Int64           // bytes per second for each response; 0: unlimited
	hold  atomic.Int64           // when sent reaches this number, no data passes until hold is 0; 0: never
	flip  atomic.Int64           // number of bytes between two flipped bits; 0: none
	sent  atomic.Int64
	flips atomic.Int64

	requests atomic.Int64
}

func newThrottlingProxy(t *testing.T) *throttlingProxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &throttlingProxy{Addr: ln.Addr().String()}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: *p.to.Load()})
			r.Out.Host = r.In.Host
			p.requests.Add(1)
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
	p  *throttlingProxy
	at int64
}

func (b *throttledReader) Read(buf []byte) (int, error) {
	for most := b.p.hold.Load(); most > 0 && b.p.sent.Load() >= most; most = b.p.hold.Load() {
		time.Sleep(time.Millisecond)
	}
	if rate := b.p.rate.Load(); rate > 0 {
		buf = buf[:min(len(buf), 64<<10)]
		time.Sleep(time.Duration(len(buf)) * time.Second / time.Duration(rate))
	}
	n, err := b.ReadCloser.Read(buf)
	if every := b.p.flip.Load(); every > 0 && n > 0 && b.at/every != (b.at+int64(n))/every {
		buf[n-1] ^= 0x10
		b.p.flips.Add(1)
	}
	b.at += int64(n)
	b.p.sent.Add(int64(n))
	return n, err
}

// startThrottledCluster starts a cluster whose nodes report the proxies as their addresses.
func startThrottledCluster(t *testing.T, count int, more ...string) (nodes []*testenv.Node, taps []*throttlingProxy) {
	t.Helper()
	dsn, images := testenv.MariaDB(t), t.TempDir()
	join := ""
	for i := range count {
		p := newThrottlingProxy(t)
		sets := append(testenv.MemberSettings(t, "n"+string(rune('1'+i)), dsn, join, images), append([]string{"cluster.advertise.api=" + p.Addr}, more...)...)
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, sets...)
		p.to.Store(&n.API)
		n.Start()
		nodes, taps = append(nodes, n), append(taps, p)
	}
	waitForCluster(t, nodes...)
	return nodes, taps
}
