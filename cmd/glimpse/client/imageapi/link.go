package imageapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	linkPrefix   = extensionPrefix + "links/"
	maxShortLink = 255 // characters; also in package proxy/access/links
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
	a, err := s.fetch(ctx, q, http.StatusOK)
	if err != nil {
		return l, err
	}
	if json.Unmarshal(a.body, &l) != nil || l.URL == "" {
		return l, Errorf(Unreachable, "the answer of the Image service contains no link")
	}
	// The node sees only what the proxies have left of the endpoint.
	if a.header.Get("X-Glimpse-Link-Address") == "request" {
		_, rest, _ := strings.Cut(l.URL, linkPrefix)
		l.URL = s.Endpoint + linkPrefix + rest
	}
	if o.Short && len(l.URL) > maxShortLink {
		return l, Errorf(Failed, "the link would have %d characters instead of at most %d; use a shorter endpoint",
			len(l.URL), maxShortLink)
	}
	return l, nil
}

// MissesEndpoint reports whether an address in an answer lacks the TLS or the path of the endpoint. A server behind a
// proxy answers so if it does not know its public address.
func (s *Session) MissesEndpoint(address string) bool {
	own, errOwn := url.Parse(s.Endpoint)
	named, err := url.Parse(address)
	if errOwn != nil || err != nil {
		return false
	}
	lacksPath := own.Host == named.Host && own.Path != "" && named.Path == ""
	return lacksPath || own.Scheme == "https" && named.Scheme == "http"
}

// FindAnsweredAddress returns the address with which the URLs in the answers of the service begin, or "".
func (s *Session) FindAnsweredAddress(ctx context.Context) (string, error) {
	var list struct {
		Versions []struct{ Links []struct{ Href string } }
	}
	err := s.callJSON(ctx, request{method: http.MethodGet, base: s.Endpoint, path: "/versions"}, http.StatusOK, &list)
	if err != nil || len(list.Versions) == 0 || len(list.Versions[0].Links) == 0 {
		return "", err
	}
	return strings.TrimSuffix(list.Versions[0].Links[0].Href, "/v2/"), nil
}
