package imageapi

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strconv"
)

// ListFirstImages is ListImages for the images with the highest values of sortKey. It sends one request, so it returns
// at most n images. It returns none, and hasMore, if the answer is too large.
func (s *Session) ListFirstImages(
	ctx context.Context, query url.Values, sortKey string, n int,
) (list []Record, hasMore bool, err error) {
	q := url.Values{"limit": {strconv.Itoa(n)}, "sort_key": {sortKey}, "sort_dir": {"desc"}}
	maps.Copy(q, query)
	a, err := s.fetch(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/images?" + q.Encode()}, http.StatusOK)
	var page struct {
		Images []Record
		Next   string
	}
	if err != nil || json.Unmarshal(a.body, &page) != nil { // ListImages explains other invalid answers
		return nil, true, err
	}
	return page.Images, page.Next != "", nil
}
