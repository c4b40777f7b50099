//go:build servers

package stores

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// countingWriter counts the bytes that an S3 server sends.
type countingWriter struct {
	http.ResponseWriter
	object bool
	given  *atomic.Int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.ResponseWriter.Write(b)
	if c.object {
		c.given.Add(int64(n))
	}
	return n, err
}

func (c *countingWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// startCountingS3 starts a real S3 server. It returns the number of bytes that the server
// has sent for objects.
func startCountingS3(t *testing.T) (s testenv.S3Server, given *atomic.Int64) {
	s = *testenv.Versitygw(t)
	to, err := url.Parse(s.URL)
	testkit.Must(t, err)
	given = new(atomic.Int64)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host // the signature includes the host
	}}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		object := r.Method == http.MethodGet && regexp.MustCompile(`^/[^/]+/.`).MatchString(r.URL.Path)
		proxy.ServeHTTP(&countingWriter{w, object, given}, r)
	}))
	t.Cleanup(srv.Close)
	s.URL = srv.URL
	return s, given
}

// After an upload through one of three nodes, all nodes serve the image without a read from
// the store.
func TestNewUploadIsServedWithoutReadingStore(t *testing.T) {
	t.Parallel()
	s3, given := startCountingS3(t)
	sets := []string{"stores.s3.type=s3", "default_store=s3"}
	for _, set := range nodetest.OurS3(&s3, "fresh") {
		sets = append(sets, "stores.s3."+set)
	}
	// On a busy machine, the disk falls behind the upload, and a query needs longer than a LAN allows.
	sets = append(sets, "cache.memory.size=1GiB", "cluster.profile=wan")
	nodes := testenv.Cluster(t, 3, append(sets, "cluster.rebalance_rate=1GiB")...)
	upload := func(size int) *nodetest.WebImage {
		a := nodetest.On(t, nodes[0].API)
		w := &nodetest.WebImage{T: t, Data: testkit.DataBytes(t, size)}
		w.ID = a.Create("fresh", "raw")
		resp := a.Do("PUT", "/v2/images/"+w.ID+"/file", bytes.NewReader(w.Data), "Content-Type", "application/octet-stream")
		resp.Body.Close()
		if resp.StatusCode != http.StatusNoContent {
			t.Fatal(resp.Status)
		}
		return w
	}
	w := upload(256 << 20)
	for _, err := range w.DownloadConcurrently(6, nodes...) {
		t.Error(err)
	}
	if n := given.Load(); n > 0 {
		t.Errorf("the origin sent %d bytes", n)
	}

	// No client reads this image. The first node may own all three extents by chance.
	fetched := func() (sum float64) {
		for _, n := range nodes[1:] {
			sum += nodetest.ReadMetric(t, n, "glimpse_uploads_fetched_bytes_total")
		}
		return sum
	}
	before := fetched()
	for tries := 0; fetched() == before && tries < 5; tries++ {
		upload(130 << 20)
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			if fetched() > before {
				break
			}
		}
	}
	t.Logf("owners fetched %.0f bytes by themselves, and then %.0f", before, fetched()-before)
	if fetched() == before {
		t.Error("no owner has fetched the upload in advance")
	}
	if n := given.Load(); n > 0 {
		t.Errorf("the origin sent %d bytes", n)
	}
}
