package api

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/proxy/upstream"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// CORS lets web pages of other origins use the API, such as Horizon for direct uploads, as Glance's section [cors].
type CORS struct {
	AllowedOrigin    []string      `yaml:"allowed_origin"`                                                                                                                                                                                                          // the web pages, such as [https://horizon.example.org]; "*": all pages
	AllowCredentials bool          `yaml:"allow_credentials" default:"true" rare:"true"`                                                                                                                                                                            // true: web pages may send cookies and TLS certificates
	ExposeHeaders    []string      `yaml:"expose_headers" default:"[X-Image-Meta-Checksum, X-Auth-Token, X-Subject-Token, X-Service-Token, X-OpenStack-Request-ID]" rare:"true"`                                                                                    // headers of responses that web pages may read
	MaxAge           time.Duration `yaml:"max_age" default:"1h" min:"0s" max:"168h" rare:"true"`                                                                                                                                                                    // how long browsers remember these settings
	AllowMethods     []string      `yaml:"allow_methods" default:"[GET, PUT, POST, DELETE, PATCH]" rare:"true"`                                                                                                                                                     // methods that web pages may use
	AllowHeaders     []string      `yaml:"allow_headers" default:"[Content-MD5, X-Image-Meta-Checksum, X-Storage-Token, Accept-Encoding, X-Auth-Token, X-Identity-Status, X-Roles, X-Service-Catalog, X-User-Id, X-Tenant-Id, X-OpenStack-Request-ID]" rare:"true"` // headers that web pages may send
}

// simpleHeaders are always allowed.
var simpleHeaders = []string{"Accept", "Accept-Language", "Content-Type", "Cache-Control", "Content-Language", "Expires", "Last-Modified", "Pragma"}

// handle adds the CORS headers to the responses of next. OPTIONS always succeeds: browsers send it without a token.
func (c CORS) handle(next fasthttp.RequestHandler) fasthttp.RequestHandler {
	return func(http *fasthttp.RequestCtx) {
		next(http)
		if http.IsOptions() && http.Response.StatusCode() != fasthttp.StatusOK {
			http.Response.SetStatusCode(fasthttp.StatusOK)
			http.Response.ResetBody()
		}
		if len(c.AllowedOrigin) == 0 {
			return
		}
		http.Response.Header.Add("Vary", "Origin")
		origin := string(http.Request.Header.Peek("Origin"))
		if origin == "" {
			return
		}
		if !slices.Contains(c.AllowedOrigin, origin) {
			if origin = "*"; !slices.Contains(c.AllowedOrigin, origin) {
				return
			}
		}
		if http.IsOptions() {
			c.answerPreflight(http, origin)
			return
		}
		c.allowOrigin(http, origin)
		if len(c.ExposeHeaders) > 0 {
			http.Response.Header.Set("Access-Control-Expose-Headers", strings.Join(c.ExposeHeaders, ","))
		}
	}
}

// answerPreflight tells the browser whether it may send the request that it has announced.
func (c CORS) answerPreflight(http *fasthttp.RequestCtx, origin string) {
	method := string(http.Request.Header.Peek("Access-Control-Request-Method"))
	if !slices.Contains(c.AllowMethods, method) {
		return
	}
	var headers []string
	for h := range strings.SplitSeq(string(http.Request.Header.Peek("Access-Control-Request-Headers")), ",") {
		if h = strings.TrimSpace(h); h == "" {
			continue
		}
		is := func(allowed string) bool { return strings.EqualFold(allowed, h) }
		if !slices.ContainsFunc(c.AllowHeaders, is) && !slices.ContainsFunc(simpleHeaders, is) {
			return
		}
		headers = append(headers, h)
	}
	c.allowOrigin(http, origin)
	h := &http.Response.Header
	if c.MaxAge > 0 {
		h.Set("Access-Control-Max-Age", strconv.Itoa(int(c.MaxAge.Seconds())))
	}
	h.Set("Access-Control-Allow-Methods", method)
	if len(headers) > 0 {
		h.Set("Access-Control-Allow-Headers", strings.Join(headers, ","))
	}
}

func (c CORS) allowOrigin(http *fasthttp.RequestCtx, origin string) {
	http.Response.Header.Set("Access-Control-Allow-Origin", origin)
	if c.AllowCredentials {
		http.Response.Header.Set("Access-Control-Allow-Credentials", "true")
	}
}

// HostGuard protects a server that needs no secret against web pages. Their browser sends requests to other origins.
// If the page's host name resolves to this server (DNS rebinding), the page can also set headers and read the responses.
type HostGuard struct {
	// Names are the known names of the server. Addresses, and names that the public DNS can't have, are always known.
	Names []string
	// BehindProxy: a proxy authenticates the callers, and sends their identity in headers.
	BehindProxy bool
}

// localDomains are domains that nobody can register.
var localDomains = []string{".localhost", ".local", ".internal", ".svc", ".cluster.local", ".home.arpa"}

// Knows reports whether a host, with or without a port, is a name of this server.
func (g HostGuard) Knows(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if _, err := netip.ParseAddr(host); err == nil || !strings.Contains(host, ".") {
		return true
	}
	return slices.ContainsFunc(localDomains, func(d string) bool { return strings.HasSuffix(host, d) }) ||
		slices.ContainsFunc(g.Names, func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), host) })
}

// Accepts reports whether a request can't come from a foreign web page. headers returns all values of a header.
func (g HostGuard) Accepts(host string, headers func(name string) []string, allowedOrigins []string) bool {
	if slices.Contains(allowedOrigins, "*") { // all pages may use the server
		return true
	}
	origin := strings.Join(headers("Origin"), " ")
	isAllowed := slices.Contains(allowedOrigins, origin)
	if u, err := url.Parse(origin); origin != "" && !isAllowed && (err != nil || !strings.EqualFold(u.Host, host)) {
		return false
	}
	return g.Knows(host) || isAllowed || !isFromBrowser(headers)
}

// isFromBrowser looks for headers that the usual clients don't send. A page can make some of them empty, but can't remove all.
//
// The fetch of Node.js sends Accept-Language too. Over TLS, it adds Sec-Fetch-Mode without Sec-Fetch-Site. A page can't
// set these two. Browsers send both or neither, except in a preflight, which has no effect. Without TLS, Node.js counts
// as a browser: a page in Firefox can send each of its headers, and a proxy can give the names the same spelling.
func isFromBrowser(headers func(name string) []string) bool {
	has := func(name string) bool { return len(headers(name)) > 0 }
	//mutate:replace TestReboundPageCannotSendIdentityHeaders !has("Sec-Fetch-Site") => true
	if has("Sec-Fetch-Mode") && !has("Sec-Fetch-Site") {
		return false
	}
	// Chromium without a window sends no Accept-Language. Its pages can't set User-Agent.
	//mutate:false TestReboundPageCannotSendIdentityHeaders
	isHeadless := strings.Contains(strings.Join(headers("User-Agent"), " "), "HeadlessChrome/")
	return isHeadless || slices.ContainsFunc([]string{"Origin", "Referer", "Accept-Language", "Sec-Fetch-Site"}, has)
}

// checkWebPage returns a 403 error if a foreign web page may have sent the request. A service that needs a token needs no
// check, because pages have none.
func (r *request) checkWebPage() error {
	cfg, host := &r.server.cfg, string(r.http.Host())
	g := cfg.HostGuard
	if g == nil {
		return nil
	}
	accepted, behindProxy := g.Accepts(host, r.headerValues, cfg.CORS.AllowedOrigin), g.BehindProxy
	if !accepted && cfg.Upstream != nil {
		needs, err := cfg.Upstream.Client.Needs(r.ctx)
		if err != nil || needs == upstream.Credentials {
			return err
		}
		behindProxy = needs == upstream.IdentityHeaders
	}
	if behindProxy {
		// A page of another origin can send identity headers only if the CORS settings allow it.
		//mutate:true TestReboundPageCannotSendIdentityHeaders
		accepted = g.Knows(host) || !isFromBrowser(r.headerValues) || r.hasPassedProxy() ||
			slices.Contains(cfg.CORS.AllowedOrigin, r.header("Origin"))
	}
	//mutate:true TestForeignWebPagesAreRefusedWithoutAuthentication
	if accepted {
		return nil
	}
	r.server.refusedPages.Do(func() {
		cfg.Log.Warn("a request that may come from a web page got 403, because its host name or its page is unknown. "+
			"If the name is yours, such as that of your proxy, add it to listen.allowed_hosts. "+
			"Add your own pages to cors.allowed_origin", "host", fmt.Sprintf("%.260s", host))
	})
	if behindProxy {
		return image.Errorf(image.Forbidden, "This service trusts the headers of a proxy, and can't tell this request from that of a foreign "+
			"web page. If you use a proxy, add its host name to listen.allowed_hosts.")
	}
	return image.Errorf(image.Forbidden, "This service needs no token, and can't tell this request from that of a "+
		"foreign web page. Use the IP address of the service, or add its host name to listen.allowed_hosts. "+
		"Add your own web pages to cors.allowed_origin.")
}

// hasPassedProxy reports whether the request of a browser has come through a proxy. A page can set X-Forwarded-For, so only signs
// that a page can't forge count. Proxies add Via, write Host in lower case (HAProxy), use HTTP/1.0 (nginx), or drop the browser's
// Connection: keep-alive. The browser's own proxy on this machine can drop it too, but names the port of the node.
func (r *request) hasPassedProxy() bool {
	h := &r.http.Request.Header
	if r.header("Via") != "" || !h.IsHTTP11() {
		return true
	}
	for line := range bytes.Lines(h.RawHeaders()) {
		//mutate:replace TestReboundPageCannotSendIdentityHeaders HasPrefix => Contains
		if bytes.HasPrefix(line, []byte("host:")) {
			return true
		}
	}
	remote, _ := remoteAddr(r.http)
	_, ownPort, _ := net.SplitHostPort(r.http.LocalAddr().String())
	port := cmp.Or((&url.URL{Host: string(r.http.Host())}).Port(), "80")
	return r.header("Connection") != "keep-alive" && (port != ownPort || !remote.IsLoopback())
}
