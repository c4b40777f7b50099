package api

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"glimpse/proxy/sending/delivery"
	"glimpse/proxy/sending/direct"
	"glimpse/proxy/upstream"

	"github.com/valyala/fasthttp"
)

// ticketParameter marks a download that a node has redirected.
const ticketParameter = "glimpse_direct"

// wasRedirected reports whether a node has redirected the client to this one.
func (r *request) wasRedirected() bool { return r.http.QueryArgs().Has(ticketParameter) }

// redirectDownload sends the client to a node that it reaches without the load balancer, if there is one for it. Call
// it only for a permitted download that would begin now, so that errors never take a detour.
func (d *download) redirectDownload() (redirected bool) {
	r := d.request
	if r.wasRedirected() { // at most one redirect, also if the address of this node leads through a proxy
		return false
	}
	wanted := direct.Download{ImageID: d.image.ID, Began: r.start}
	if o := d.object; o != nil { // the response has the bytes of this object
		wanted.Data = direct.Data{Key: string(o.Key), Size: o.Size}
	}
	target, ok := r.chooseTarget(wanted)
	if !ok {
		return false
	}
	query := url.Values{ticketParameter: {target.Ticket}}
	for name, value := range r.http.QueryArgs().All() {
		query.Add(string(name), string(value))
	}
	to := url.URL{Path: string(r.http.Path()), RawQuery: query.Encode()}
	r.http.Response.Header.Set("Location", target.Endpoint+to.RequestURI())
	r.http.Response.Header.Set("Cache-Control", "no-store")
	r.http.Response.SetStatusCode(fasthttp.StatusTemporaryRedirect)
	return true
}

// chooseTarget completes d from the request, and returns a node that the caller reaches without the load balancer.
func (r *request) chooseTarget(d direct.Download) (_ direct.Target, ok bool) {
	s := r.server
	// A node in front of this one has the User-Agent of its client, and follows no redirect.
	if s.cfg.Direct == nil || upstream.HasPassedNode(r.headerValues("Via")) {
		return direct.Target{}, false
	}
	return s.cfg.Direct.Choose(r.ctx, r.describeClient(d))
}

// listDirectTargets tells the caller where a download of Nova from the same address could be redirected to.
func listDirectTargets(r *request) error {
	if r.server.cfg.Direct == nil {
		return errResourceNotFound
	}
	// A redirect shows the same addresses to a project, whatever the rule says.
	//mutate:false TestCallerWithoutProjectAndRoleSeesNoNodes
	if err := r.caller.checkPolicyOnTarget("list_nodes", nil); err != nil && r.caller.ProjectID == "" {
		return err
	}
	r.http.Response.Header.Set("Cache-Control", "no-store")
	return r.respondJSON(fasthttp.StatusOK, r.server.cfg.Direct.Preview(r.ctx, r.describeClient(direct.Download{})))
}

// describeClient completes d from the request.
func (r *request) describeClient(d direct.Download) direct.Download {
	s := r.server
	d.UserAgent, d.Scheme, d.NoProxies = r.header("User-Agent"), r.clientScheme(), len(s.cfg.TrustedProxies) == 0
	d.Proxy, _ = remoteAddr(r.http)
	d.ProxyIsTrusted = s.isTrustedProxy(d.Proxy)
	if client, proxied := s.findClient(r.http); proxied {
		d.Client = client
	} else if named := r.headerItems("X-Forwarded-For"); !d.ProxyIsTrusted && len(named) > 0 {
		client, _ = parseClientAddress(named[len(named)-1]) // invalid after an error
		d.Client = client.Unmap()
	}
	return d
}

// headerItems returns the items of a list in all lines of a header.
func (r *request) headerItems(name string) []string {
	return strings.FieldsFunc(strings.Join(r.headerValues(name), ","), func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })
}

// clientScheme returns "" if no proxy names the scheme of the client, and plain HTTP only if no proxy says anything else.
func (r *request) clientScheme() string {
	schemes := slices.Concat(r.headerItems("X-Forwarded-Proto"), r.headerItems("X-Forwarded-Scheme"))
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets headerValues("Forwarded") => headerValues("")
	for _, line := range r.headerValues("Forwarded") {
		for pair := range strings.FieldsFuncSeq(line, func(c rune) bool { return c == ',' || c == ';' }) {
			if name, value, _ := strings.Cut(pair, "="); strings.EqualFold(strings.TrimSpace(name), "proto") {
				schemes = append(schemes, value)
			}
		}
	}
	isOther := func(scheme string) bool { return !strings.EqualFold(strings.Trim(scheme, `" `), "http") }
	switch {
	//mutate:false cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets
	case slices.ContainsFunc(schemes, isOther) || strings.EqualFold(r.header("X-Forwarded-Ssl"), "on"):
		return direct.HTTPS
	//mutate:true cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets
	case len(schemes) > 0:
		return direct.HTTP
	}
	return ""
}

// noteArrivals tells the service for direct downloads that a redirected client has come, and whether it has got data. It precedes
// all checks, because a slow Keystone must not look like a firewall.
func (s *Server) noteArrivals(next fasthttp.RequestHandler) fasthttp.RequestHandler {
	if s.cfg.Direct == nil {
		return next
	}
	return func(http *fasthttp.RequestCtx) {
		if bytes.Contains(http.Request.Header.RequestURI(), []byte(ticketParameter)) {
			answered := s.cfg.Direct.Arrive(string(http.QueryArgs().Peek(ticketParameter)))
			defer func() {
				if delivered := answered(http.Response.StatusCode() < fasthttp.StatusBadRequest); delivered != nil {
					watchResponse(http, delivered)
				}
			}()
		}
		next(http)
	}
}

// padding makes the header of a response need a large packet. Nova repeats a request whose header has not arrived, but never a
// request with a cut body. So a network that loses large packets fails no boot.
var padding = strings.Repeat("0", direct.ProofBytes)

// watchResponse reports whether the response reaches a redirected client. Call it before the first byte is written.
func watchResponse(http *fasthttp.RequestCtx, delivered direct.Delivery) {
	repeats := direct.Repeats(string(http.UserAgent()))
	if repeats {
		http.Response.Header.Set("X-Glimpse-Padding", padding)
	}
	delivery.Watch(http.Conn(), func(r delivery.Result) (reset bool) {
		delivered(r.Acknowledged, r.Lost)
		return repeats && r.Acknowledged < direct.ProofBytes // a body is never cut, because TCP may still recover
	})
}

// tlsClient returns the address of a client with TLS, if this server can be a target of redirects.
func (s *Server) tlsClient(conn net.Conn) (_ *tls.Conn, from netip.Addr, ok bool) {
	secure, isTLS := conn.(*tls.Conn)
	remote, isTCP := conn.RemoteAddr().(*net.TCPAddr)
	if s.cfg.Direct == nil || !isTLS || !isTCP {
		return nil, netip.Addr{}, false
	}
	return secure, remote.AddrPort().Addr().Unmap().WithZone(""), true
}

// watchHandshake tells the service for direct downloads if the certificate does not reach the client of a new connection.
func (s *Server) watchHandshake(conn net.Conn) {
	if _, from, ok := s.tlsClient(conn); ok {
		connected := time.Now()
		delivery.Watch(conn, func(r delivery.Result) (reset bool) { return r.Lost && s.cfg.Direct.HandshakeLost(from, connected) })
	}
}

// noteFailedHandshake tells the service for direct downloads if a closed connection has ended within its TLS handshake.
func (s *Server) noteFailedHandshake(conn net.Conn) {
	secure, from, ok := s.tlsClient(conn)
	if !ok || delivery.HasLostData(conn) { // a client can't refuse a certificate that it has not got
		return
	}
	err := secure.HandshakeContext(s.ctx) // returns the result of the handshake that has taken place
	// With TLS 1.3, OpenSSL sends its alert unencrypted, and Go answers that with an alert of its own.
	e, _ := errors.AsType[*net.OpError](err)
	alert := e != nil && (e.Op == "remote error" || e.Op == "local error")
	timedOut := e != nil && e.Timeout() || errors.Is(err, net.ErrClosed) // see MakeRoom
	if alert || err != nil && !timedOut && secure.ConnectionState().Version != 0 {
		s.cfg.Direct.HandshakeFailed(from, alert)
	}
}

// DirectBytes returns the bytes of the ended downloads that a node had redirected to this one.
func (s *Server) DirectBytes() int64 { return s.directBytes.Load() }
