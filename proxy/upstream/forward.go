package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/image"
)

// Request is a request of a client.
type Request struct {
	Method string
	Target string      // path and query as the client has sent them
	Header http.Header // without those of the connection; see RemoveHopHeaders. Forward changes it
	Body   io.ReadCloser
	Size   int64 // of the body; -1: unknown
	File   *File // the image that the response should have; nil: another response
	// From is the first byte of the requested range, if the range has the end of File. Otherwise it is 0.
	From int64
	// NeedsLength says that the client can't receive a large response of unknown length, as with HTTP/1.0.
	NeedsLength bool

	reason string // see history.Transfer.Forwarded; "" for the node's own requests
}

// hopHeaders belong to one connection and are not forwarded.
var hopHeaders = []string{"Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

// RemoveHopHeaders removes the headers that belong to one connection.
func RemoveHopHeaders(h http.Header) {
	for _, list := range h.Values("Connection") {
		for name := range strings.SplitSeq(list, ",") {
			h.Del(strings.TrimSpace(name))
		}
	}
	for _, name := range hopHeaders {
		h.Del(name)
	}
}

// HasPassed reports whether a request has already passed this node. Its headers Via name all nodes on its way.
func (s *Service) HasPassed(via []string) bool {
	return slices.ContainsFunc(via, func(v string) bool { return strings.Contains(v, s.name) })
}

// addVia adds this node to the nodes that a request has passed. Its name is new in each process, because the
// upstream service can be a Glimpse whose nodes have the same ids.
func (s *Service) addVia(h http.Header) { h.Add("Via", "1.1 "+s.name) }

// Forward sends a request to the upstream service. The caller closes the body of the response.
func (s *Service) Forward(ctx context.Context, q Request) (*http.Response, error) {
	if isRead(q) {
		return s.forward(ctx, q)
	}
	return s.forwardChange(ctx, q)
}

// forward is Forward without the checks of expected hashes.
func (s *Service) forward(ctx context.Context, q Request) (*http.Response, error) {
	for _, name := range []string{"Host", "Content-Length"} { // net/http sets them
		q.Header.Del(name)
	}
	// This node has asked for the body already. Apache would hold it back for a Glance under uWSGI, which never asks.
	q.Header.Del("Expect")
	if q.File != nil {
		q.Header.Del("Accept-Encoding") // the hash is that of the file without compression
		if newFileHash(q.File.record).Hash == nil {
			q.From = 0
		}
	}
	if q.From > 0 { // only the whole file has a hash
		for _, name := range []string{"Range", "Content-Range", "If-Range"} {
			q.Header.Del(name)
		}
	}
	q.reason = s.reasonToForward(q.File)
	size := s.neededSize(ctx, q)
	s.addVia(q.Header)
	if q.Body == nil || q.Size >= 0 && q.Size <= maxShared { // a long upload is no sign of an outage
		defer time.AfterFunc(s.checkTimeout, s.startProbe).Stop()
	}
	resp, err := s.send(ctx, q)
	if err != nil {
		if q.Body != nil {
			q.Body.Close() // net/http does this only for requests that it gets
		}
		s.startProbe()
		return nil, unavailable(err)
	}
	//mutate:replace TestDownloadNeedsPermissionOfUpstream resp.StatusCode => 500
	if !isRead(q) && resp.StatusCode < http.StatusMultipleChoices {
		s.noteChange(q.Target)
	}
	restoreLength(resp, size)
	if q.File != nil {
		if err := q.File.hashBody(resp, q.From); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// isRead reports whether a request changes nothing.
func isRead(q Request) bool { return q.Method == http.MethodGet || q.Method == http.MethodHead }

func unavailable(err error) error {
	return image.Wrap(image.Unavailable, err, "The Image service behind this node does not answer.")
}

// send sends a request without changes. Its errors contain no header and no part of the target.
func (s *Service) send(ctx context.Context, q Request) (*http.Response, error) {
	u, err := url.ParseRequestURI(q.Target)
	if err != nil || u.RequestURI() != q.Target || u.Host != "" {
		u = &url.URL{Opaque: q.Target} // net/http sends it as it is
	}
	if u.Opaque == "" {
		if u.Path = s.base.Path + u.Path; u.RawPath != "" {
			u.RawPath = s.base.EscapedPath() + u.RawPath
		}
	} else {
		// Two slashes at the beginning would be a host name.
		u.Opaque = s.base.EscapedPath() + "/" + strings.TrimLeft(u.Opaque, "/")
	}
	u.Scheme, u.Host = s.base.Scheme, s.base.Host
	// A server may close an idle connection at any time, and a request that changes something can't be repeated.
	// Some servers take the body of a GET for the next request on the connection, which would be that of another client.
	t := s.changes
	if isRead(q) && q.Body == nil {
		t = s.reads
	}
	if ctx.Value(probeKey{}) != nil {
		t = s.probes
	}
	if q.Body == nil {
		q.Body = http.NoBody
	}
	r, err := http.NewRequestWithContext(ctx, q.Method, s.base.String(), q.Body)
	if err != nil {
		return nil, errors.New("the request can't be forwarded")
	}
	r.URL, r.Host, r.Header, r.ContentLength = u, s.base.Host, q.Header, q.Size
	if r.Header.Get("User-Agent") == "" {
		r.Header["User-Agent"] = nil // net/http would add its own
	}
	return s.roundTrip(t, r, q)
}

// isOutage reports whether a status comes from a load balancer without a working service.
func isOutage(code int) bool {
	return code == http.StatusBadGateway || code == http.StatusServiceUnavailable || code == http.StatusGatewayTimeout
}

// get sends a GET request of this node with the credentials of a client.
func (s *Service) get(ctx context.Context, target string, credentials http.Header, byteRange string) (*http.Response, error) {
	h := credentials.Clone()
	if _, ok := h["Accept"]; !ok {
		h.Set("Accept", "*/*")
	}
	s.addVia(h)
	if byteRange != "" {
		h.Set("Range", byteRange)
	}
	return s.send(ctx, Request{Method: http.MethodGet, Target: target, Header: h})
}

// probeKey marks the context of a request that decides about an outage.
type probeKey struct{}

// ask is get for requests whose result shows whether the upstream service works. The image or the credentials of a
// client may be the reason for an error or a delay. So a probe without both decides about an outage.
func (s *Service) ask(ctx context.Context, target string, c client, byteRange string) (*http.Response, error) {
	isProbe := c.validated && len(c.credentials) == 0
	if isProbe {
		ctx = context.WithValue(ctx, probeKey{}, true)
	} else {
		defer time.AfterFunc(s.checkTimeout/2, s.startProbe).Stop()
	}
	resp, err := s.get(ctx, target, c.credentials, byteRange)
	cause := err
	if err == nil && isOutage(resp.StatusCode) {
		cause = dial.Fault{Cause: fmt.Sprintf("it answered %d", resp.StatusCode)}
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled): // a timeout is an outage
	//mutate:replace TestFailedRequestOfClientIsNoOutage !isProbe => false
	case cause != nil && !isProbe:
		s.startProbe()
	default:
		s.recordAnswer(cause)
	}
	return resp, err
}
