package upstream

import (
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"strings"

	"glimpse/backends/httpread"
)

// maxBuffered is the size up to which the caller of Forward finds the length itself, by reading the whole response.
// That also works if the size in the record is wrong.
const maxBuffered = 8 << 20

// neededSize returns the size of the file that q downloads, if the client needs a length. 0: unknown. The request for
// the record comes before the download, which could occupy the last worker of the upstream service.
func (f *Forwarder) neededSize(ctx context.Context, q Request) int64 {
	path, _, _ := strings.Cut(q.Target, "?")
	id := dataPath.FindStringSubmatch(path)
	if !q.NeedsLength || q.Method != http.MethodGet || id == nil {
		return 0
	}
	if q.File != nil {
		return q.File.record.Size
	}
	h := q.Header.Clone()
	for _, name := range []string{"Accept", "Accept-Encoding", "Range", "Content-Range"} {
		h.Del(name)
	}
	resp, err := f.Forward(ctx, Request{Method: http.MethodGet, Target: "/v2/images/" + id[1], Header: h})
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	var r record
	if resp.StatusCode != http.StatusOK || json.UnmarshalRead(io.LimitReader(resp.Body, maxRecord), &r) != nil {
		return 0
	}
	return r.Size
}

// restoreLength gives a download the length that uWSGI has removed. size is that of the whole file, or 0.
func restoreLength(resp *http.Response, size int64) {
	part, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	switch {
	case resp.ContentLength >= 0, resp.Header.Get("Content-Encoding") != "":
	case resp.StatusCode == http.StatusPartialContent && err == nil && part.First >= 0:
		resp.ContentLength = part.Last - part.First + 1
	case resp.StatusCode == http.StatusOK && size > maxBuffered:
		resp.ContentLength, resp.Body = size, &exactBody{resp.Body, size}
	}
}

var errLongerFile = errors.New("the file is longer than its record says")

// exactBody sends its last byte only if the file ends there. Otherwise the client would take a cut file for the whole.
type exactBody struct {
	io.ReadCloser
	left int64
}

func (b *exactBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.left -= int64(n); b.left == 0 && err == nil {
		var more int64
		more, err = io.CopyN(io.Discard, b.ReadCloser, 1)
		b.left -= more
	}
	switch {
	case b.left < 0:
		return 0, errLongerFile
	case b.left == 0 && !errors.Is(err, io.EOF):
		return 0, err
	}
	return n, err
}
