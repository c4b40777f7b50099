package api

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"glimpse/bench/testkit"
)

func TestLargeDocumentsAreCompressedIfClientAcceptsIt(t *testing.T) {
	n := newNode(t, nil)
	n.createLargeImages(2, "p") // several segments
	get := func(path, accepted string) (encoding string, body []byte) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.addr+path, nil)
		testkit.Must(t, err)
		r.Header.Set("X-Auth-Token", memberToken)
		r.Header.Set("Accept-Encoding", accepted)
		resp, err := http.DefaultTransport.RoundTrip(r)
		testkit.Must(t, err)
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
		testkit.Must(t, err)
		if resp.StatusCode != http.StatusOK || resp.ContentLength != int64(len(body)) {
			t.Fatalf("%s with %q: %d, %d of %d bytes", path, accepted, resp.StatusCode, len(body), resp.ContentLength)
		}
		return resp.Header.Get("Content-Encoding"), body
	}
	for _, path := range []string{"/v2/images", "/v2/schemas/image"} {
		_, want := get(path, "identity")
		for accepted, encoding := range map[string]string{
			"gzip, deflate": "gzip", "gzip, deflate, br, zstd": "zstd", "zstd": "zstd", "gzip;q=0": "", "br": "",
		} {
			got, body := get(path, accepted)
			if got != encoding {
				t.Errorf("%s with %q has the encoding %q, want %q", path, accepted, got, encoding)
			}
			if encoding != "" && len(body) > len(want)/2 {
				t.Errorf("%s with %q has %d instead of %d bytes", path, accepted, len(body), len(want))
			}
			if !bytes.Equal(decompress(t, got, body), want) {
				t.Errorf("%s with %q has other content", path, accepted)
			}
		}
	}
	n.waitForFreeMemory()
}

func decompress(t *testing.T, encoding string, body []byte) []byte {
	t.Helper()
	var r io.Reader = bytes.NewReader(body)
	switch encoding {
	case "gzip":
		z, err := gzip.NewReader(r)
		testkit.Must(t, err)
		r = z
	case "zstd":
		z, err := zstd.NewReader(r)
		testkit.Must(t, err)
		defer z.Close()
		r = z
	}
	text, err := io.ReadAll(r)
	testkit.Must(t, err)
	return text
}
