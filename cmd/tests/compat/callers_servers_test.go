//go:build servers

package compat

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// hosts are values of the header Host. PORT is the port of the listener.
var hosts = []string{"127.0.0.1:PORT", "glance:PORT", "glance.openstack.svc", "images.example.org", "images.example.org:PORT"}

const (
	keepAlive = "HTTP/1.1|Host: NAME|Connection: keep-alive|"
	firefox   = "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0|Accept-Language: en|"
)

// callers contains the protocol and the headers of programs and browsers. Each line ends with "|".
var callers = map[string]string{
	"curl":                     "HTTP/1.1|Host: NAME|User-Agent: curl/8.5.0|",
	"glanceclient":             keepAlive + "User-Agent: python-glanceclient|",
	"Node.js":                  "HTTP/1.1|host: NAME|connection: keep-alive|accept-language: *|user-agent: node|",
	"PowerShell":               "HTTP/1.1|Host: NAME|User-Agent: Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.4.1|",
	"a browser":                keepAlive + firefox,
	"a foreign page":           keepAlive + firefox + "Origin: https://foreign.example|Sec-Fetch-Mode: cors|Sec-Fetch-Site: cross-site|",
	"a browser behind nginx":   "HTTP/1.0|Host: NAME|Connection: close|" + firefox,
	"a browser behind HAProxy": "HTTP/1.1|host: NAME|" + strings.ToLower(firefox),
	"a browser behind Apache":  keepAlive + firefox + "Via: 1.1 proxy|",
	"a browser behind Traefik": "HTTP/1.1|Host: NAME|X-Forwarded-For: 192.0.2.1|" + firefox,
}

// tryCallers starts a node in each mode without tokens, and returns its status codes for each caller and each host name.
func (s *site) tryCallers(n *testenv.Node) facts {
	const identity = "X-Identity-Status: Confirmed|X-User-Id: u|X-Project-Id: p|X-Roles: reader|"
	found := facts{}
	for _, mode := range []string{"none", "trusted-headers"} {
		n.Start("auth.mode=" + mode)
		for path, address := range map[string]string{"/v2/images": n.API, "/status.json": n.Ops} {
			_, port, _ := strings.Cut(address, ":")
			for _, host := range hosts {
				fill := strings.NewReplacer("NAME", strings.Replace(host, "PORT", port, 1), "|", "\r\n")
				for caller, head := range callers {
					code := sendText(s.t, address, fill.Replace("GET "+path+" "+head+identity+"|"))
					found[fmt.Sprintf("%s, %s%s, %s", mode, host, path, caller)] = fmt.Sprint(code)
				}
			}
		}
		n.Stop()
	}
	return found
}

// sendText returns the status code. The client of Go can't choose the protocol, or the case of Host.
func sendText(t *testing.T, address, request string) int {
	c, err := net.DialTimeout("tcp", address, testenv.Limit)
	testkit.Must(t, err)
	defer c.Close()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testenv.Limit)))
	_, err = io.WriteString(c, request)
	testkit.Must(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	testkit.Must(t, err)
	defer resp.Body.Close()
	return resp.StatusCode
}
