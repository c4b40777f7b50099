package imageapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Link downloads an image without a token.
type Link struct {
	URL     string    `json:"temp_url"`
	Expires time.Time `json:"expires_at"`
}

// MakeLink returns a link to the file of an image, or to the disk in it. lifetime 0: the service decides.
func (s *Session) MakeLink(ctx context.Context, id string, raw bool, lifetime time.Duration) (l Link, err error) {
	query := url.Values{"raw": {strconv.FormatBool(raw)}}
	if lifetime != 0 {
		query.Set("expires_in", strconv.FormatInt(int64(lifetime/time.Second), 10))
	}
	q := request{method: http.MethodGet, base: s.Endpoint, path: "/glimpse/v1/images/" + url.PathEscape(id) + "/link?" + query.Encode()}
	if err = s.callJSON(ctx, q, http.StatusOK, &l); err == nil && l.URL == "" {
		err = Errorf(Unreachable, "the answer of the Image service contains no link")
	}
	return l, err
}
