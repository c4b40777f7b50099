package upstream

import (
	"context"
	"io"
	"net/http"
	"strings"

	"glimpse/backends/httpread"

	"github.com/go-json-experiment/json"
)

// neededSize returns the size of the file that q downloads, if the client needs a length. 0: unknown. The request for
// the record comes before the download, which could occupy the last worker of the upstream service.
func (s *Service) neededSize(ctx context.Context, q Request) int64 {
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
	resp, err := s.Forward(ctx, Request{Method: http.MethodGet, Target: "/v2/images/" + id[1], Header: h})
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
	case resp.StatusCode == http.StatusOK && size > 0:
		resp.ContentLength = size
	}
}
