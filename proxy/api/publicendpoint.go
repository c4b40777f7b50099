package api

import (
	"bytes"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"glimpse/proxy/sending/direct"
)

// endpointParts match the parts of an address that a proxy may announce. Other text could change links and headers.
var endpointParts = map[string]*regexp.Regexp{
	"proto":  regexp.MustCompile(`^https?$`),
	"host":   regexp.MustCompile(`^[A-Za-z0-9._:\[\]-]{1,255}$`),
	"prefix": regexp.MustCompile(`^(/[A-Za-z0-9._~-]{1,100}){1,10}/?$`),
}

// publicEndpoint returns the address of this service for absolute links.
func (r *request) publicEndpoint() string { return r.endpoint(r.hasHostFromTrustedProxy()) }

// setLocation sets the header Location. Some proxies send a name of their own as the host, and then repair a Location
// that begins as their request did. So such a name gets neither the scheme nor the prefix of the client.
func (r *request) setLocation(to string) {
	if rest, ok := strings.CutPrefix(to, r.publicEndpoint()); ok && r.hasNameOfUpstream() {
		to = r.endpoint(false) + rest
	}
	r.http.Response.Header.Set("Location", to)
}

// hasNameOfUpstream reports whether the host looks like the name of an upstream, which nginx sends by default. Clients
// use a name without a domain and without a port only if the catalog has it, as in https://controller/image.
func (r *request) hasNameOfUpstream() bool {
	host := string(r.http.Host())
	return !strings.ContainsAny(host, ".:") && host != "localhost" && host != r.forwardedValues()["host"] &&
		!r.server.isInCatalog(host)
}

func (s *Server) isInCatalog(host string) bool {
	if s.cfg.Catalog == nil {
		return false
	}
	for _, endpoint := range s.cfg.Catalog().URLs {
		if u, err := url.Parse(endpoint); err == nil && strings.EqualFold(u.Hostname(), host) {
			return true
		}
	}
	return false
}

// endpoint returns the address of this service. isClientsHost says that a trusted proxy has passed the host on.
func (r *request) endpoint(isClientsHost bool) string {
	if e := r.server.cfg.PublicEndpoint; e != "" {
		return strings.TrimRight(e, "/")
	}
	scheme, host, prefix := "http", string(r.http.Host()), ""
	if r.http.IsTLS() {
		scheme = "https"
	}
	if r.server.cfg.EnableProxyHeadersParsing {
		forwarded := r.forwardedValues()
		for name, to := range map[string]*string{"proto": &scheme, "host": &host, "prefix": &prefix} {
			if v := forwarded[name]; endpointParts[name].MatchString(v) {
				*to = v
			}
		}
	} else if isClientsHost {
		if r.clientScheme() == direct.HTTPS {
			scheme = "https"
		}
		if v := r.header("X-Forwarded-Prefix"); endpointParts["prefix"].MatchString(v) {
			prefix = v
		}
	}
	return scheme + "://" + host + strings.TrimRight(prefix, "/")
}

// hasHostFromTrustedProxy reports whether a trusted proxy has passed on the host of its client. If the proxy names this
// node instead, the scheme and the prefix of the client don't fit the host.
func (r *request) hasHostFromTrustedProxy() bool {
	proxy, _ := remoteAddr(r.http)
	host, own := string(r.http.Host()), r.http.LocalAddr().String()
	at, _ := netip.ParseAddrPort(own) // a Unix socket has no other name
	namesNode := host == own || at.Addr().IsLoopback() && host == fmt.Sprintf("localhost:%d", at.Port())
	//mutate:replace TestOnlyTrustedProxyAddsTLSAndPrefixToURLs r.server.isTrustedProxy(proxy) => proxy.IsValid()
	return r.server.isTrustedProxy(proxy) && !namesNode
}

// forwardedValues returns the original proto, host and prefix, as the proxy in front of this node announces them. As
// in Glance, Forwarded (RFC 7239) takes precedence over X-Forwarded-Proto and X-Forwarded-Host.
func (r *request) forwardedValues() map[string]string {
	values := map[string]string{"prefix": r.header("X-Forwarded-Prefix")}
	first, _, _ := strings.Cut(r.header("Forwarded"), ",")
	if first == "" {
		values["proto"], values["host"] = r.header("X-Forwarded-Proto"), r.header("X-Forwarded-Host")
		return values
	}
	for pair := range strings.SplitSeq(first, ";") {
		name, value, _ := strings.Cut(pair, "=")
		if name = strings.ToLower(strings.TrimSpace(name)); name == "proto" || name == "host" {
			values[name] = strings.Trim(strings.TrimSpace(value), `"`)
		}
	}
	return values
}

// linkAddressHeader tells the maker of a link where its address comes from: "configured" or "request". In the second
// case, the client knows the address better, because proxies can change the scheme, the host and the path.
const linkAddressHeader = "X-Glimpse-Link-Address"

// answeredLink matches a link of an Image service to itself, with any address: in a document, or in Location. The
// groups are the texts before and after the address.
var answeredLink = regexp.MustCompile(`(^|"(?:href|temp_url)": ?")https?://[^"]*?` +
	`(/v2/(?:"|$|images/[^/]+$|tasks/|metadefs/)|` + linkPrefix + `)`)

// replaceLinks lets the links in a response of the upstream service lead to this node.
func (f *forwarding) replaceLinks(text []byte) []byte {
	r := f.request
	endpoint := r.publicEndpoint()
	text = r.server.cfg.Upstream.Client.ReplaceLinks(text, endpoint)
	if r.server.cfg.PublicEndpoint != "" { // the upstream service may have its own public address
		return answeredLink.ReplaceAll(text, []byte("${1}"+strings.ReplaceAll(endpoint, "$", "$$")+"${2}"))
	}
	prefix := strings.TrimRight(r.header("X-Forwarded-Prefix"), "/")
	if strings.HasSuffix(endpoint, prefix) { // the upstream service may have added the prefix too
		return bytes.ReplaceAll(text, []byte(endpoint+prefix+"/"), []byte(endpoint+"/"))
	}
	return text
}
