package proxy

import (
	"net/url"
	"slices"
	"strings"

	"glimpse/proxy/direct"
	"glimpse/proxy/upstream"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// ticketParameter marks a download that a node has redirected.
const ticketParameter = "glimpse_direct"

// wasRedirected reports whether a node has redirected the client to this one.
func (r *request) wasRedirected() bool { return r.http.QueryArgs().Has(ticketParameter) }

// redirectDownload sends the client to a node that it reaches without the load balancer, if there is one for it. Call
// it only for a permitted download that would begin now, so that errors never take a detour.
func (r *request) redirectDownload(m image.Image) (redirected bool) {
	nodes := r.server.cfg.Direct
	if nodes == nil {
		return false
	}
	//mutate:false cmd/tests/systest.TestDownloadsGoPastLoadBalancer
	if r.wasRedirected() { // at most one redirect, also if the address of this node leads through a proxy
		nodes.Arrive(string(r.http.QueryArgs().Peek(ticketParameter)))
		return false
	}
	client, proxied := r.server.findClient(r.http)
	// A node in front of this one has the User-Agent of its client, and follows no redirect.
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets !proxied => !proxied && false
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets !nodes.Follows(r.header("User-Agent")) => false
	if !proxied || !nodes.Follows(r.header("User-Agent")) || upstream.HasPassedNode(r.headerValues("Via")) {
		return false
	}
	proxy, _ := remoteAddr(r.http)
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets r.clientUsesPlainHTTP() => true
	target, ok := nodes.Choose(r.ctx, direct.Download{ImageID: m.ID, Client: client, Proxy: proxy, Plain: r.clientUsesPlainHTTP()})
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

// clientUsesPlainHTTP reports whether a proxy says so, and no proxy says anything else.
func (r *request) clientUsesPlainHTTP() bool {
	var schemes []string
	for _, line := range r.headerValues("X-Forwarded-Proto") {
		schemes = append(schemes, strings.Split(line, ",")...)
	}
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets headerValues("Forwarded") => headerValues("")
	for _, line := range r.headerValues("Forwarded") {
		for pair := range strings.FieldsFuncSeq(line, func(c rune) bool { return c == ',' || c == ';' }) {
			if name, value, _ := strings.Cut(pair, "="); strings.EqualFold(strings.TrimSpace(name), "proto") {
				schemes = append(schemes, value)
			}
		}
	}
	isOther := func(scheme string) bool { return !strings.EqualFold(strings.Trim(scheme, `" `), "http") }
	//mutate:replace cmd/glimpse/node.TestTokensAreNotRedirectedToUnsafeTargets len(schemes) > 0 && =>
	return len(schemes) > 0 && !slices.ContainsFunc(schemes, isOther)
}

// DirectBytes returns the bytes of the ended downloads that a node had redirected to this one.
func (s *Server) DirectBytes() int64 { return s.directBytes.Load() }

// ActiveDownloads returns the number of downloads that don't pause. It includes those that wait for their first byte:
// else a node with a cold cache would look idle, and get most clients of a storm.
func (s *Server) ActiveDownloads() int {
	n := int(s.opening.Load())
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	for t := range s.transfers.all {
		if !t.Upload && !t.paused.Load() {
			n++
		}
	}
	return n
}
