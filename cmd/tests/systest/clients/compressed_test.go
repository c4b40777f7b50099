package clients

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// mostlyEmptyDisk has 9 MiB, of which a ninth is used.
func mostlyEmptyDisk() []byte {
	return slices.Concat(bytes.Repeat(testkit.Bytes(1000), 500), make([]byte, 8<<20), testkit.Bytes(500_000))
}

func TestOnlyWholeDownloadsOfKnownClientsAreCompressed(t *testing.T) {
	t.Parallel()
	central := testenv.Glimpse(t, nodetest.CompressBoth)
	front := nodetest.StartUpstreamCluster(t, central.URL(""), nodetest.CompressBoth)[0]
	disk := mostlyEmptyDisk()
	id, _ := nodetest.UploadBytes(t, nodetest.On(t, central.API), "disk", disk)
	dense, _ := nodetest.UploadBytes(t, nodetest.On(t, central.API), "dense", testkit.Bytes(1<<20))
	path := "/v2/images/" + id + "/file"

	for _, n := range []*testenv.Node{front, central} {
		coded, _ := nodetest.AskAsGlanceclient(t, "GET", n.URL(path))
		plain, _ := nodetest.AskAsGlanceclient(t, "HEAD", n.URL(path))
		etag := plain.Header.Get("ETag")
		if h := coded.Header; h.Get("ETag") != "W/"+strings.TrimSuffix(etag, `"`)+`-zstd"` ||
			!strings.Contains(h.Get("Vary"), "Accept-Encoding") || h.Get("Content-MD5") != plain.Header.Get("Content-MD5") {
			t.Errorf("the headers are %v, and those of HEAD %v", h, plain.Header)
		}
		if plain.ContentLength != int64(len(disk)) || plain.Header.Get("Content-Encoding") != "" {
			t.Errorf("HEAD has the headers %v", plain.Header)
		}
		for _, c := range []struct {
			code    int
			coding  string
			want    []byte
			headers []string
		}{
			{200, "zstd", disk, nil},
			{200, "gzip", disk, []string{"Accept-Encoding", "gzip, deflate"}},
			{200, "", disk, []string{"Accept-Encoding", "identity"}},
			{200, "", disk, []string{"User-Agent", "python-requests/2.32"}},
			{200, "", disk, []string{"If-Match", etag}},
			{206, "", disk, []string{"Range", "bytes=0-"}},
			{200, "", disk, []string{"Range", "bytes=5-", "If-Range", coded.Header.Get("ETag")}},
			{304, "", nil, []string{"If-None-Match", coded.Header.Get("ETag")}},
			{304, "", nil, []string{"If-None-Match", etag}},
			{206, "zstd", disk[5:], []string{"Range", "bytes=5-", "User-Agent", "glimpse-transfer"}},
		} {
			resp, got := nodetest.AskAsGlanceclient(t, "GET", n.URL(path), c.headers...)
			if resp.StatusCode != c.code || resp.Header.Get("Content-Encoding") != c.coding || !bytes.Equal(got, c.want) ||
				c.coding == "" && resp.ContentLength != int64(len(c.want)) {
				t.Errorf("%q: %s, %d bytes, %v", c.headers, resp.Status, len(got), resp.Header)
			}
		}
		nodetest.AskAsGlanceclient(t, "GET", n.URL("/v2/images/"+dense+"/file"), "Accept-Encoding", "identity") // fills the cache
		for _, other := range []string{"/v2/images/" + dense + "/file", "/glimpse/v1/images/" + id + "/raw"} {
			if resp, _ := nodetest.AskAsGlanceclient(t, "GET", n.URL(other)); resp.StatusCode != 200 ||
				resp.ContentLength <= 0 {
				t.Errorf("%s: %s, %v", other, resp.Status, resp.Header)
			}
		}
		if resp := askWithHTTP10(t, n.API, path); resp.ContentLength != int64(len(disk)) {
			t.Errorf("HTTP/1.0 gets the headers %v", resp.Header)
		}
		nodetest.WaitForMetric(t, n, nodetest.SavedMetric, 4<<20)
	}
	for reason, want := range map[string]float64{"other_program": 1, "range": 3, "http_1_0": 1, "no_coding": 2, "does_not_shrink": 1} {
		got := nodetest.WaitForMetric(t, front, `glimpse_compression_skipped_total{reason="`+reason+`"}`, want)
		if got != want {
			t.Errorf("%v downloads have the reason %s, want %v", got, reason, want)
		}
	}
}

// askWithHTTP10 returns the header of a response.
func askWithHTTP10(t *testing.T, address, path string) *http.Response {
	t.Helper()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	testkit.Must(t, err)
	defer c.Close()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.WaitLimit)))
	_, err = fmt.Fprintf(c, "GET %s HTTP/1.0\r\nHost: %s\r\nUser-Agent: python-glanceclient\r\nAccept-Encoding: zstd\r\n\r\n", path, address)
	testkit.Must(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	testkit.Must(t, err)
	return resp
}

// The send buffer of the node takes the first chunk at once, so only the kernel knows that the client is slow. The image has
// only this chunk, because the choice for later ones depends on the time that the first job has taken.
func TestFirstDownloadIsCompressedForSlowClient(t *testing.T) {
	t.Parallel()
	n, data := testenv.Glimpse(t, nodetest.CompressBoth), bytes.Repeat(testkit.Bytes(1000), 4000)
	id, _ := nodetest.UploadBytes(t, nodetest.On(t, n.API), "text", data)
	r, err := http.NewRequestWithContext(t.Context(), "GET", n.URL("/v2/images/"+id+"/file"), nil)
	testkit.Must(t, err)
	r.Header = http.Header{"User-Agent": {"python-glanceclient"}, "Accept-Encoding": {"zstd"}}
	// A large receive buffer would acknowledge the data as a fast client does.
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		failed := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 64<<10) })
		return errors.Join(failed, err)
	}}
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}).RoundTrip(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	var crossed atomic.Int64
	z, err := zstd.NewReader(slowBody{resp.Body, &crossed}, zstd.WithDecoderConcurrency(1))
	testkit.Must(t, err)
	if got, err := io.ReadAll(z); err != nil || !bytes.Equal(got, data) || crossed.Load() > int64(len(data))/2 {
		t.Errorf("got %d bytes from %d, %v", len(got), crossed.Load(), err)
	}
}

// slowBody is a link with at most 4 MiB/s.
type slowBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	time.Sleep(time.Duration(n) * time.Second / (4 << 20))
	return n, err
}

func TestPullAndNodeInFrontUseCompressionOnSlowLink(t *testing.T) {
	t.Parallel()
	central := testenv.Glimpse(t, nodetest.CompressBoth)
	data := bytes.Repeat(testkit.Bytes(1000), 32<<10)
	id, file := nodetest.UploadBytes(t, nodetest.On(t, central.API), "text", data)
	nodetest.AskAsGlanceclient(t, "GET", central.URL("/v2/images/"+id+"/file"))
	testkit.WaitUntil(t, "the node has compressed the image in the background", func() bool {
		return nodetest.ReadMetric(t, central, "glimpse_compression_input_bytes_total") >= float64(len(data))
	})
	var crossed atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: central.API})
	forward.Transport = &http.Transport{DisableCompression: true, DisableKeepAlives: true}
	forward.ModifyResponse = func(resp *http.Response) error {
		resp.Body = slowBody{resp.Body, &crossed}
		return nil
	}
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/nodes") { // pull must not go past the link
			http.NotFound(w, r)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	front := testenv.Glimpse(t, testenv.MemberSettings(t, "front", link.URL, "", t.TempDir())...)

	for name, endpoint := range map[string]string{"pull": link.URL, "the node in front": front.URL("")} {
		crossed.Store(0)
		out := filepath.Join(t.TempDir(), "out")
		nodetest.CommandRunner{T: t, Endpoint: endpoint}.MustRun("pull", "-q", "--streams", "1", id, out)
		nodetest.CheckEqualFiles(t, file, out)
		if n := crossed.Load(); n == 0 || n > int64(len(data))/2 {
			t.Errorf("%s: %d of %d bytes have crossed the link", name, n, len(data))
		}
	}
}
