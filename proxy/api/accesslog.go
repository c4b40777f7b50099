package api

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"glimpse/proxy/access/links"
	"glimpse/proxy/reports/notifications"

	"github.com/valyala/fasthttp"
)

// accessLogEntry is the log entry of a request, with copies: fasthttp reuses the request before a download ends.
type accessLogEntry struct {
	log   *slog.Logger
	start time.Time
	level slog.Level
	attrs []slog.Attr
	end   func([]slog.Attr) // see Config.StartTrace; may be nil

	transfer transferEnd
}

func (r *request) newAccessLogEntry() accessLogEntry {
	received := r.bodySize
	if r.uploadBody != nil {
		received = r.uploadBody.Received.Load()
	}
	//mutate:replace TestSignaturesReachNoLog links.HideSignatures =>
	path := truncate(links.HideSignatures(string(r.http.URI().PathOriginal())))
	a := accessLogEntry{log: r.server.cfg.Log, start: r.start, level: r.logLevel, end: r.endTrace, attrs: []slog.Attr{
		slog.String("request_id", r.id), slog.String("client", r.server.clientAddress(r.http)),
		slog.String("method", truncate(string(r.http.Method()))), slog.String("path", path),
		slog.Int("status", r.http.Response.StatusCode()), slog.String("project", r.caller.ProjectID), slog.String("user", r.caller.UserID),
		slog.Int64("received", received),
	}}
	if r.cause != nil {
		a.attrs = append(a.attrs, slog.Any("error", r.cause))
	}
	return a
}

// write writes the entry. sent is the size of the response body, and err says why the client did not get all of it.
func (a accessLogEntry) write(sent int64, err error) {
	attrs := append(a.attrs, slog.Int64("sent", sent), slog.Duration("duration", time.Since(a.start)))
	if err != nil {
		attrs = append(attrs, slog.Any("error", err))
	}
	if a.transfer.entry != nil {
		a.transfer.record()
	}
	if a.transfer.entry != nil && !a.transfer.isRecordRead {
		attrs = append(attrs, slog.String("outcome", a.transfer.result.Outcome))
	}
	a.log.LogAttrs(context.Background(), a.level, "request", attrs...)
	if a.end != nil {
		a.end(attrs)
	}
}

// responseSize returns the size of the response body.
func responseSize(http *fasthttp.RequestCtx) int64 {
	resp := &http.Response
	switch {
	case resp.SkipBody, http.IsHead():
		return 0
	case resp.IsBodyStream():
		return max(0, int64(resp.Header.ContentLength()))
	}
	return int64(len(resp.Body()))
}

// clientAddress returns the client's address, or "".
func (s *Server) clientAddress(http *fasthttp.RequestCtx) string {
	if client, _ := s.findClient(http); client.IsValid() {
		return client.String()
	}
	return ""
}

// findClient returns the client's address. Each trusted proxy has appended that of its own client to
// X-Forwarded-For. So the header counts from its end, up to the first address that is no trusted proxy.
// proxied is true if a trusted proxy has named the client.
func (s *Server) findClient(http *fasthttp.RequestCtx) (client netip.Addr, proxied bool) {
	client, ok := remoteAddr(http)
	if !ok {
		return netip.Addr{}, false
	}
	var forwarded []string
	for _, h := range http.Request.Header.PeekAll("X-Forwarded-For") {
		forwarded = append(forwarded, strings.Split(string(h), ",")...)
	}
	for _, next := range slices.Backward(forwarded) {
		//mutate:false TestAccessLogNamesClientBehindTrustedProxies
		if !s.isTrustedProxy(client) {
			break
		}
		addr, err := parseClientAddress(strings.TrimSpace(next))
		if err != nil {
			return client, false
		}
		client, proxied = addr.Unmap(), true
	}
	return client, proxied
}

func (s *Server) isTrustedProxy(a netip.Addr) bool {
	return slices.ContainsFunc(s.cfg.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// parseClientAddress parses an address with or without a port: some proxies add one.
func parseClientAddress(s string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(strings.Trim(s, "[]"))
	if err != nil {
		var both netip.AddrPort
		both, err = netip.ParseAddrPort(s)
		addr = both.Addr()
	}
	return addr.WithZone(""), err
}

// maxAuditedPath limits the memory of waiting events, in bytes. Clients without a token cause events too.
const maxAuditedPath = 2 << 10

// beginAudit reports that a request begins, after its authentication, also if that has failed.
func (r *request) beginAudit() {
	if r.server.cfg.Audit == nil {
		return
	}
	path := string(r.http.URI().PathOriginal())
	if query := r.http.URI().QueryString(); len(query) > 0 {
		path += "?" + string(query)
	}
	//mutate:delete TestSignaturesReachNoLog
	path = links.HideSignatures(path)
	r.audited = &notifications.AuditedRequest{
		ID: uuid.New().String(), RequestID: r.id, Begin: r.start, Method: truncate(string(r.http.Method())), Path: path[:min(len(path), maxAuditedPath)],
		//mutate:replace cmd/glimpse/node.TestEventsContainNoSecrets "User-Agent" => "X-Auth-Token"
		Client: r.server.clientAddress(r.http), UserAgent: truncate(r.header("User-Agent")),
		UserID: r.caller.UserID, UserName: r.caller.UserName, ProjectID: r.caller.ProjectID,
	}
	switch {
	case r.caller.policy == nil:
		r.audited.IdentityStatus = "Invalid"
	case !r.caller.Anonymous:
		r.audited.IdentityStatus = "Confirmed"
	}
	r.server.cfg.Audit(*r.audited)
}

// endAudit reports the status of the response.
func (r *request) endAudit() {
	if r.audited == nil {
		return
	}
	r.audited.Status = strconv.Itoa(r.http.Response.StatusCode())
	r.server.cfg.Audit(*r.audited)
}
