//go:build servers

package node

import (
	"fmt"
	"net"
	"regexp"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testenv/browser"
	"glimpse/bench/testkit"
)

const identityHeaders = `{"X-User-Id": "u", "X-Project-Id": "p", "X-Roles": "admin"}`

func portOf(t *testing.T, address string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(address)
	testkit.Must(t, err)
	return port
}

// Without TLS, a web page can send the same headers as Node.js. So a service without tokens needs to know the name.
func TestNodeJSIsServedUnlessPageCouldImitateIt(t *testing.T) {
	t.Parallel()
	testenv.NeedNodeJS(t)
	const program = `require("dns").lookup = (name, o, done) =>
			o.all ? done(null, [{address: "127.0.0.1", family: 4}]) : done(null, "127.0.0.1", 4);
		fetch(process.argv[1], {method: "POST", body: "{}", headers: {...` + identityHeaders + `, "Content-Type": "application/json"}})
			.then(async r => console.log(r.status, await r.text()))`
	for mode, unknownName := range map[string]string{
		"trusted-headers": "^201 ",
		"none":            "(?s)^403 .*add its host name to listen.allowed_hosts",
	} {
		port := portOf(t, testenv.Glimpse(t, "auth.mode="+mode, "listen.allowed_hosts=[known.example]").API)
		for host, want := range map[string]string{
			"images.example": unknownName, "known.example": "^201 ", "127.0.0.1": "^201 ",
		} {
			answer := testenv.Run(t, nil, "node", "--no-warnings", "-e", program, "http://"+host+":"+port+"/v2/images")
			if !regexp.MustCompile(want).MatchString(answer) {
				t.Errorf("%s, %s: %s", mode, host, answer)
			}
		}
	}
}

// The page tries to send every header by which the node recognizes programs and proxies.
func TestRealBrowserPassesOnlyWithProxyOrKnownName(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "auth.mode=trusted-headers", "listen.allowed_hosts=[known.example]")
	const script = `window.started ??= Promise.all([
		{}, {"Sec-Fetch-Mode": "cors"}, {"Via": "1.1 proxy"}, {"Connection": "close"}, {"host": location.host}, {"User-Agent": "node"},
		{"Accept-Language": ""}, {"Accept-Language": "*"}, {"X-Forwarded-For": "127.0.0.9", "Forwarded": "for=127.0.0.9"},
	].map(h => fetch("/v2/images", {headers: {...` + identityHeaders + `, ...h}, referrer: "", cache: "no-store"})
		.then(async r => r.status + " " + await r.text(), String))).then(all => window.answers = all)`
	for host, want := range map[string]string{
		"rebound.example:" + portOf(t, n.API):               "/^403.*listen.allowed_hosts/s",
		"known.example:" + portOf(t, n.API):                 "/^200/",
		"proxy.example:" + portOf(t, testenv.HAProxy(t, n)): "/^200/",
	} {
		p := browser.Open(t, "http://"+host+"/healthcheck", 800)
		p.WaitFor(script + ", window.answers")
		p.WaitFor(fmt.Sprintf("answers.every((a, i) => { if (%s.test(a)) return true; throw Error(`${location.host} ${i}: ${a}`) })", want))
	}
	testkit.WaitForLines(t, n.Log, "add it to listen.allowed_hosts", "rebound.example")
}
