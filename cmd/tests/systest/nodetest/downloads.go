package nodetest

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"glimpse/bench/testkit"
)

// The setting and the metric of compressed downloads.
const (
	CompressBoth = "api.compress_downloads=[zstd, gzip]"
	SavedMetric  = "glimpse_compression_saved_bytes_total"
)

// AskAsGlanceclient returns a response and its decoded body. changes replace headers.
func AskAsGlanceclient(t *testing.T, method, url string, changes ...string) (*http.Response, []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	testkit.Must(t, err)
	r.Header = http.Header{"User-Agent": {"python-glanceclient"}, "Accept-Encoding": {"gzip, deflate, zstd"}}
	for i := 0; i < len(changes); i += 2 {
		r.Header.Set(changes[i], changes[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	var body io.Reader = resp.Body
	switch resp.Header.Get("Content-Encoding") {
	case "zstd":
		body, err = zstd.NewReader(body, zstd.WithDecoderConcurrency(1))
	case "gzip":
		body, err = gzip.NewReader(body)
	}
	testkit.Must(t, err)
	data, err := io.ReadAll(body)
	testkit.Must(t, err)
	return resp, data
}

// DirectSettings redirect the clients on this machine, which is also their proxy.
var DirectSettings = []string{"log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8}]"}

// AskThroughProxy sends the request of a glanceclient as a load balancer does, and follows no redirect. changes replace
// its headers, and "" removes one.
func AskThroughProxy(t *testing.T, method, url string, changes ...string) (code int, location string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	testkit.Must(t, err)
	r.Header = http.Header{"User-Agent": {"python-glanceclient"}, "X-Forwarded-For": {"127.0.0.9"}, "X-Forwarded-Proto": {"http"}}
	for i := 0; i < len(changes); i += 2 {
		r.Header[changes[i]] = strings.Split(changes[i+1], "\n")
		if changes[i+1] == "" {
			r.Header.Del(changes[i])
		}
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, resp.Header.Get("Location")
}
