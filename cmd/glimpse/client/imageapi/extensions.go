package imageapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
)

// extensionPrefix begins the routes that only Glimpse has.
const extensionPrefix = "/glimpse/v1/"

// plainPath is a small document of the plain Image API, which needs a valid token.
const plainPath = "/v2/schemas/member"

// MayLackExtension reports whether the plain Image API may work after this error of an extension. A Glance answers
// 300, an access rule 401, and a proxy any configured status. With the other statuses, a node refuses the image.
func MayLackExtension(err error) bool {
	status := StatusOf(err)
	return status != 0 && CodeOf(err) != Failed || isDropped(err) ||
		status == http.StatusMethodNotAllowed || status == http.StatusExpectationFailed
}

// isDropped reports whether the server has closed the connection without an answer. The HTTP client then closes its
// end, and may report a failed write of the body.
func isDropped(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, net.ErrClosed)
}

// IsProxyLimit reports whether a proxy has refused the size of a body. Its limit may differ for each path.
func IsProxyLimit(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.isFromProxy && e.Status == http.StatusRequestEntityTooLarge
}

// isFromProxy reports whether no node has made this response. Nodes send a request id.
func isFromProxy(r *http.Response) bool { return r.Header.Get("X-Openstack-Request-Id") == "" }

// refusesExtension reports whether a request for an extension has not reached its handler.
func refusesExtension(r *http.Response) bool {
	isBlocked := isFromProxy(r) && r.StatusCode <= http.StatusMethodNotAllowed
	return strings.Contains(r.Request.URL.Path, extensionPrefix) &&
		(isBlocked || isRedirect(r.StatusCode) || r.StatusCode == http.StatusUnauthorized)
}

// isPathRefused reports whether an extension has answered 401 to a valid token. Another login would only cost time.
func (s *Session) isPathRefused(ctx context.Context, q request, token string) bool {
	if !strings.HasPrefix(q.path, extensionPrefix) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := s.sendOnce(ctx, request{method: "GET", base: q.base, path: plainPath}, token)
	return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
}

func describeExtension(u *url.URL) string {
	return "this command needs Glimpse's extension " + u.Path +
		". A Glance lacks it; proxies and the access rules of a login must allow " + extensionPrefix + "**"
}

// fetchOptional returns the document of an extension, or an empty answer. It fails only if the service does not answer.
func (s *Session) fetchOptional(ctx context.Context, name string) (answer, error) {
	a, _, err := s.fetchOrRefusal(ctx, name)
	return a, err
}

// fetchOrRefusal is fetchOptional that also returns why the answer is empty.
func (s *Session) fetchOrRefusal(ctx context.Context, name string) (a answer, refusal, err error) {
	a, err = s.fetch(ctx, request{method: "GET", base: s.Endpoint, path: extensionPrefix + name}, http.StatusOK)
	if err == nil {
		return a, nil, nil
	}
	if isDropped(err) { // some proxies refuse paths in this way
		a, err = s.fetch(ctx, request{method: "GET", base: s.Endpoint, path: plainPath}, http.StatusOK)
	}
	if a.status != 0 {
		return answer{}, err, nil
	}
	return answer{}, nil, err
}
