//go:build servers

package compat

import (
	"fmt"
	"slices"
	"strings"

	"glimpse/bench/testenv"
)

const firefox = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"

// hosts are values of the header Host. PORT is the port of the listener.
var hosts = []string{"127.0.0.1:PORT", "glance:PORT", "glance.openstack.svc", "images.example.org", "images.example.org:PORT"}

// callers are the headers of programs and browsers. Browsers send Sec-Fetch-* only to addresses that they trust.
var callers = map[string][]string{
	"curl":         {"User-Agent", "curl/8.5.0", "Accept", "*/*"},
	"glanceclient": {"User-Agent", "python-glanceclient", "Accept", "*/*", "Connection", "keep-alive"},
	"Node.js":      {"User-Agent", "node", "Accept", "*/*", "Accept-Language", "*", "Sec-Fetch-Mode", "cors", "Connection", "keep-alive"},
	"PowerShell":   {"User-Agent", "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.20348; en-US) PowerShell/7.4.1"},
	"a browser":    {"User-Agent", firefox, "Accept-Language", "en", "Connection", "keep-alive"},
	"a foreign page": {
		"User-Agent", firefox, "Accept-Language", "en", "Connection", "keep-alive", "Origin", "https://foreign.example",
		"Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "cross-site",
	},
	"a browser behind nginx":  {"User-Agent", firefox, "Accept-Language", "en", "Connection", "close", "X-Forwarded-For", "192.0.2.1"},
	"a browser behind Apache": {"User-Agent", firefox, "Accept-Language", "en", "Connection", "keep-alive", "Via", "1.1 proxy"},
	"a browser behind a proxy with TLS": {
		"User-Agent", firefox, "Accept-Language", "en", "Sec-Fetch-Mode", "cors", "Sec-Fetch-Site", "same-origin", "Sec-Fetch-Dest", "empty",
	},
}

// tryCallers starts a node in each mode without tokens, and returns its status codes for each caller and each host name.
func (s *site) tryCallers(n *testenv.Node) facts {
	identity := []string{"X-Identity-Status", "Confirmed", "X-User-Id", "u", "X-Project-Id", "p", "X-Roles", "reader"}
	found := facts{}
	for _, mode := range []string{"none", "trusted-headers"} {
		n.Start("auth.mode=" + mode)
		for listener, url := range map[string]string{"API": n.API + "/v2/images", "ops": n.Ops + "/status.json"} {
			port := url[strings.Index(url, ":"):strings.Index(url, "/")]
			for _, host := range hosts {
				for caller, headers := range callers {
					name := []string{"Host", strings.Replace(host, ":PORT", port, 1)}
					code, _ := fetch(s.t, "http://"+url, slices.Concat(headers, identity, name)...)
					found[fmt.Sprintf("%s, %s at %s, %s", mode, listener, host, caller)] = fmt.Sprint(code)
				}
			}
		}
		n.Stop()
	}
	return found
}
