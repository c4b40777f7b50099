package clients

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// farBody delivers at most 3 MB/s.
type farBody struct{ io.ReadCloser }

func (b farBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	time.Sleep(time.Duration(n) * time.Second / 3e6)
	return n, err
}

func TestOnlyReplicateGetsZstdWithoutSetting(t *testing.T) {
	t.Parallel()
	source, target := testenv.Glimpse(t), testenv.Glimpse(t)
	text := bytes.Repeat([]byte("text"), 1<<20)
	id, file := nodetest.UploadBytes(t, nodetest.On(t, source.API), "disk",
		slices.Concat(text, make([]byte, 4<<20), text))
	to, err := url.Parse(source.URL(""))
	testkit.Must(t, err)
	var compressed atomic.Int64
	link := httputil.NewSingleHostReverseProxy(to)
	link.Transport = &http.Transport{DisableCompression: true}
	link.ModifyResponse = func(r *http.Response) error {
		if r.Header.Get("Content-Encoding") == "zstd" {
			compressed.Add(1)
		}
		if strings.HasSuffix(r.Request.URL.Path, "/nodes") { // or the commands would go past this link
			r.StatusCode = http.StatusNotFound
		}
		r.Body = farBody{r.Body}
		return nil
	}
	slow := httptest.NewServer(link)
	defer slow.Close()

	nodetest.CommandRunner{T: t, Endpoint: slow.URL}.MustRun("pull", "-q", "--streams", "1", id, filepath.Join(t.TempDir(), "out"))
	byPull := compressed.Swap(0)
	nodetest.CommandRunner{T: t}.MustRun("replicate", "copy", "--from", slow.URL, "--to", target.URL(""))
	if byPull != 0 || compressed.Load() == 0 {
		t.Errorf("%d responses for pull and %d for replicate were compressed", byPull, compressed.Load())
	}
	nodetest.On(t, target.API).CheckDownload(id, file)
}
