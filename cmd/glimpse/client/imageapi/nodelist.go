package imageapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// nodeList is the answer of /glimpse/v1/nodes.
type nodeList struct {
	Self   nodeInfo
	Nodes  []nodeInfo
	Caller struct {
		Proxied, Direct bool
		Zone            string
	}
	refusal error // of the policy
}

type nodeInfo struct {
	ID, Zone, API string
	TLS           string `json:"api_tls"`
}

// listRule is the policy rule for the node list.
const listRule = "list_nodes"

// fetchNodeList returns the node list of the endpoint, or an empty one if the server does not support or allow this.
func (s *Session) fetchNodeList(ctx context.Context, zone string) (t nodeList, err error) {
	name := "nodes"
	if zone != "" { // the list has a limit, and begins with this zone
		name += "?zone=" + url.QueryEscape(zone)
	}
	a, refusal, err := s.fetchOrRefusal(ctx, name)
	if isListForbidden(refusal) {
		t.refusal = fmt.Errorf("the policy rule %s hides the nodes, so all data passes %s", listRule, s.Endpoint)
		return t, nil
	}
	if !strings.HasPrefix(a.header.Get("Content-Type"), "application/json") || json.Unmarshal(a.body, &t) != nil {
		return nodeList{}, err
	}
	return t, nil
}

// isListForbidden reports whether a node has refused its list. A proxy that refuses all extensions names no rule.
func isListForbidden(err error) bool {
	return StatusOf(err) == http.StatusForbidden && strings.Contains(err.Error(), listRule)
}

func (s *Session) usesTLS() bool { return strings.HasPrefix(s.Endpoint, "https:") }

// nodeURLs returns the URLs of a node, first the one that most likely has the scheme of the endpoint. Even beside a TLS
// listener, cluster.advertise.api can lead to TLS.
func (s *Session) nodeURLs(n nodeInfo) []string {
	urls := []string{s.nodeURL("https", n.TLS), s.nodeURL("https", n.API)}
	//mutate:true TestTLSEndpointNeverLeadsToPlainHTTP
	if !s.usesTLS() {
		urls = []string{s.nodeURL("http", n.API), urls[0]}
	}
	return slices.DeleteFunc(slices.Compact(urls), func(u string) bool { return u == "" })
}

// nodeURL returns "" for an address that can't lead to the node.
func (s *Session) nodeURL(scheme, address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" {
		return ""
	}
	e, err := url.Parse(s.Endpoint)
	if err != nil || isLoopback(host) && !isLoopback(e.Hostname()) {
		return ""
	}
	return scheme + "://" + net.JoinHostPort(host, port)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && (ip.Unmap().IsLoopback() || ip.Unmap().IsUnspecified())
}

func (s *Session) isEndpoint(n nodeInfo) bool { return slices.Contains(s.nodeURLs(n), s.Endpoint) }

// usableURLs returns the URLs that are worth a try, or why there is none. A proxy that only the nodes need is a longer
// way than the load balancer.
func (s *Session) usableURLs(n nodeInfo) ([]string, error) {
	urls := s.nodeURLs(n)
	if len(urls) == 0 {
		return nil, fmt.Errorf("the address %q is useless on other machines; set cluster.advertise.api", n.API)
	}
	first := urls[0]
	if !s.needsProxy(s.Endpoint) {
		urls = slices.DeleteFunc(urls, s.needsProxy)
	}
	if len(urls) == 0 {
		return nil, fmt.Errorf("the environment sends %s through a proxy; add the nodes to no_proxy", first)
	}
	return urls, nil
}

// needsProxy reports whether the environment has a proxy for the URL.
func (s *Session) needsProxy(base string) bool {
	u, err := url.Parse(base)
	find := s.http.Transport.(*http.Transport).Proxy
	if err != nil || find == nil {
		return false
	}
	proxy, err := find(&http.Request{URL: u})
	return proxy != nil || err != nil
}
