package api

import (
	"errors"
	"html"
	"log/slog"
	"mime"
	"net"
	"strconv"
	"strings"
	"time"

	"glimpse/proxy/images/operations"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// statusCodes maps each kind of error to an HTTP status.
var statusCodes = map[image.Kind]int{
	image.Internal:        fasthttp.StatusInternalServerError,
	image.Invalid:         fasthttp.StatusBadRequest,
	image.Unauthenticated: fasthttp.StatusUnauthorized,
	image.Forbidden:       fasthttp.StatusForbidden,
	image.NotFound:        fasthttp.StatusNotFound,
	image.Conflict:        fasthttp.StatusConflict,
	image.Gone:            fasthttp.StatusGone,
	image.TooLarge:        fasthttp.StatusRequestEntityTooLarge,
	image.Unsupported:     fasthttp.StatusUnsupportedMediaType,
	image.BadRange:        fasthttp.StatusRequestedRangeNotSatisfiable,
	image.Unavailable:     fasthttp.StatusServiceUnavailable,
	image.Timeout:         fasthttp.StatusRequestTimeout,
}

// respondError sends an error to the client. Internal errors and causes appear only in the log.
func (r *request) respondError(err error) {
	kind := image.KindOf(err)
	code := r.statusForUpload(statusCodes[kind], err)
	msg := "The server has either erred or is incapable of performing the requested operation."
	if e, ok := errors.AsType[*image.Error](err); ok && kind != image.Internal {
		msg = e.Msg
	}
	r.cause = err
	switch kind {
	case image.Internal:
		r.logLevel = slog.LevelError
	case image.TooLarge:
		if operations.IsStoreFull(err) {
			r.logLevel = slog.LevelWarn
		}
	case image.Unavailable:
		r.logLevel = slog.LevelWarn
		r.http.Response.Header.Set("Retry-After", "5")
	}
	if code == fasthttp.StatusUnauthorized {
		if c := r.server.cfg.Auth.Challenge(); c != "" {
			r.http.Response.Header.Set("WWW-Authenticate", c)
		}
	}
	// openstacksdk uploads with an empty Accept header, and shows only "Bad Request" for the plain text that it then gets.
	if errors.Is(err, image.ErrUnexpectedHash) && r.header("Accept") == "" {
		r.http.Request.Header.Set("Accept", "text/html")
	}
	writeError(r.http, code, msg)
}

// writeError sends an error in a format that the client accepts. Only those that prefer application/json get JSON:
// with */*, OpenStack clients expect another structure.
func writeError(http *fasthttp.RequestCtx, code int, msg string) {
	http.Response.ResetBody()
	http.Response.SetStatusCode(code)
	status := strings.TrimSpace(strconv.Itoa(code) + " " + statusText(code))
	switch preferredMediaType(string(http.Request.Header.Peek("Accept")), "text/html", "application/json") {
	case "application/json":
		http.Response.Header.SetContentType("application/json")
		body, err := encodeJSON(map[string]string{"message": msg + "<br /><br />\n\n\n", "code": status, "title": statusText(code)})
		if err == nil {
			http.Response.SetBodyRaw(body)
		}
	case "text/html":
		http.Response.Header.SetContentType("text/html; charset=UTF-8")
		m := html.EscapeString(msg)
		http.Response.SetBodyString("<html>\n <head>\n  <title>" + status + "</title>\n </head>\n <body>\n  <h1>" + status + "</h1>\n  " + m + "<br /><br />\n\n\n\n </body>\n</html>")
	default:
		http.Response.Header.SetContentType("text/plain; charset=UTF-8")
		http.Response.SetBodyString(status + "\n\n" + msg + "\n\n")
	}
}

// statusText returns the title of an error as Glance spells it.
func statusText(code int) string {
	if code == fasthttp.StatusRequestedRangeNotSatisfiable {
		return "Request Range Not Satisfiable"
	}
	return fasthttp.StatusMessage(code)
}

// respondMalformed responds to a request that fasthttp can't parse.
func (s *Server) respondMalformed(http *fasthttp.RequestCtx, err error) {
	code, msg := fasthttp.StatusBadRequest, "The request is malformed."
	var small *fasthttp.ErrSmallBuffer
	var op *net.OpError
	switch {
	case errors.As(err, &small):
		code, msg = fasthttp.StatusRequestHeaderFieldsTooLarge, "The request's header is too large."
	case errors.As(err, &op) && op.Timeout():
		code, msg = fasthttp.StatusRequestTimeout, "The request did not arrive in time."
	}
	r := &request{server: s, http: http, id: requestID(http), route: "malformed", start: time.Now(), cause: err}
	http.Response.Header.Set(requestIDHeader, r.id)
	writeError(http, code, msg)
	size := responseSize(http)
	if code != fasthttp.StatusRequestTimeout {
		s.closeAfterResponse(http)
	}
	if _, noRequest := err.(*net.OpError); noRequest { //nolint:errorlint // a wrapped error means that a part of a request was read
		s.cfg.Observer.StatusSent(r.route, code, 0)
		return // load balancers open such connections to check the port
	}
	r.recordRequest(size)
}

// preferredMediaType returns the first of the best offers for an Accept header, or "" if it accepts none. A malformed
// header accepts everything. Glance chooses the format of errors in the same way.
func preferredMediaType(accept string, offers ...string) (best string) {
	highest := 0.0
	for _, offer := range offers {
		if q := acceptQuality(accept, offer); q > highest {
			best, highest = offer, q
		}
	}
	return best
}

// acceptQuality returns the quality value of the most specific media range that matches the offer.
func acceptQuality(accept, offer string) (quality float64) {
	kind, _, _ := strings.Cut(offer, "/")
	ranges := []string{"*/*", kind + "/*", offer}
	matched := -1
	for item := range strings.SplitSeq(accept, ",") {
		if strings.TrimSpace(item) == "" {
			continue
		}
		media, params, err := mime.ParseMediaType(item)
		if err != nil || !strings.Contains(media, "/") {
			return 1
		}
		for i, r := range ranges {
			if media != r || i < matched {
				continue
			}
			matched, quality = i, 1
			if q, err := strconv.ParseFloat(params["q"], 64); err == nil {
				quality = q
			}
		}
	}
	return quality
}
