package api

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// A Glance under uWSGI sends no Content-Length, and HTTP/1.0 has no other way to show that a download is complete.
func TestForwardedDownloadGetsLengthForHTTP10(t *testing.T) {
	const id, size = "11111111-1111-4111-8111-111111111111", maxShortResponse + 1000
	data := bytes.Repeat([]byte{7}, size+1)
	for _, c := range []struct {
		name, status, byteRange string
		record, sent, want      int
	}{
		{"deactivated", "deactivated", "", size, size, size},
		{"without a copy", "active", "", size, size, size},
		{"a range", "deactivated", "bytes=10-", size, size - 10, size - 10},
		{"a file that ends early", "deactivated", "", size, size - 1, size},
		{"a file that is longer than its record", "deactivated", "", size, size + 1, size},
		{"a small file with a wrong record", "deactivated", "", 100_000, 200_000, 200_000},
	} {
		n := newForwardingNode(t, filepath.Join(t.TempDir(), "missing"), func(w http.ResponseWriter, r *http.Request) {
			switch asked := r.Header.Get("Range"); {
			case !strings.HasSuffix(r.URL.Path, "/file"):
				fmt.Fprintf(w, `{"id": %q, "status": %q, "size": %d, "Size": "1"}`, id, c.status, c.record)
			case asked != c.byteRange:
				w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			case asked != "":
				w.Header().Set("Content-Range", fmt.Sprintf("bytes 10-%d/%d", size-1, size))
				w.WriteHeader(http.StatusPartialContent)
				fallthrough
			default:
				_, _ = w.Write(data[:c.sent])
			}
		})
		version := "HTTP/1.0"
		if c.byteRange != "" {
			version += "\r\nRange: " + c.byteRange
		}
		request := formatRequest("GET", "/v2/images/"+id+"/file", memberToken)
		_, r := n.sendRaw(strings.Replace(request, "HTTP/1.1", version, 1))
		resp, err := http.ReadResponse(r, nil)
		testkit.Must(t, err)
		got, err := io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.ContentLength != int64(c.want) || (err == nil) != (c.sent == c.want) {
			t.Errorf("%s: %s, %d of %d bytes, %v", c.name, resp.Status, got, resp.ContentLength, err)
		}
	}
}
