package imageapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Link downloads an image without a token.
type Link struct {
	URL     string    `json:"temp_url"`
	Expires time.Time `json:"expires_at"`
}

// LinkOptions describe a new link.
type LinkOptions struct {
	Raw, Short bool
	Lifetime   time.Duration // 0: the default of the service
}

// MakeLink returns a link to the file of an image, or to the disk in it. lifetime 0: the service decides.
func (s *Session) MakeLink(ctx context.Context, id string, o LinkOptions) (l Link, err error) {
	query := url.Values{"raw": {strconv.FormatBool(o.Raw)}}
	if o.Short {
		query.Set("short", "true")
	}
	if o.Lifetime != 0 {
		query.Set("expires_in", strconv.FormatInt(int64(o.Lifetime/time.Second), 10))
	}
	q := request{method: http.MethodGet, base: s.Endpoint, path: "/glimpse/v1/images/" + url.PathEscape(id) + "/link?" + query.Encode()}
	if err = s.callJSON(ctx, q, http.StatusOK, &l); err == nil && l.URL == "" {
		err = Errorf(Unreachable, "the answer of the Image service contains no link")
	}
	if err == nil && o.Short && strings.Contains(l.URL, "?") {
		err = Errorf(Usage, "short links need Glimpse 0.6.0 or later on all nodes")
	}
	return l, err
}
