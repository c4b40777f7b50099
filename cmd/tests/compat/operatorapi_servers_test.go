//go:build servers

package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// fetch sends a request on a new connection, and returns the status and the body.
func fetch(t *testing.T, url string) (int, string) {
	t.Helper()
	client := &http.Client{Timeout: testenv.Limit, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	resp, err := client.Get(url)
	testkit.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, string(text)
}

func getText(t *testing.T, url string) string {
	t.Helper()
	code, text := fetch(t, url)
	if code != http.StatusOK {
		t.Fatalf("%s: %d %s", url, code, text)
	}
	return text
}

// readOperatorAPI returns the fields in the JSON of the operator API.
func (s *site) readOperatorAPI(n *testenv.Node) facts {
	found := facts{}
	for _, url := range []string{n.API + "/v2/cache", n.Ops + "/status.json", n.Ops + "/services", n.Ops + "/cluster", n.Ops + "/cache"} {
		var document any
		testkit.Must(s.t, json.Unmarshal([]byte(getText(s.t, "http://"+url)), &document))
		found.addFields("field "+url[strings.Index(url, "/"):]+" ", document, s.normalizer(true), true)
	}
	return found
}

// Labels whose values dashboards don't rely on: the version, limits of buckets, and names of statements. The series
// of a service appear after its first run, so readOperatorAPI compares the names of the services.
var freeLabel = regexp.MustCompile(`\b(\w*version|le|op|service)="[^"]*"`)

// readMetrics returns the type of each metric, and its series without their values.
func (s *site) readMetrics(n *testenv.Node) facts {
	found := facts{}
	for line := range strings.Lines(getText(s.t, "http://"+n.Ops+"/metrics")) {
		if words := strings.Fields(line); slices.Index(words, "TYPE") == 1 {
			found["metric "+words[2]+" type"] = words[3]
		} else if strings.HasPrefix(line, "glimpse_") {
			found["metric "+freeLabel.ReplaceAllString(line[:strings.LastIndex(line, " ")], "$1")] = "series"
		}
	}
	return found
}

// shutDown starts a node, and returns what load balancers and clients get before and during its limits.shutdown_delay.
func (s *site) shutDown(n *testenv.Node) facts {
	n.Start("limits.shutdown_delay=1h")
	defer n.Kill()
	found := facts{}
	ask := func(when string) {
		for _, url := range []string{n.API + "/healthcheck", n.API + "/livez", n.API + "/v2/images", n.Ops + "/readyz", n.Ops + "/healthz"} {
			code, text := fetch(s.t, "http://"+url)
			found[when+url[strings.Index(url, "/"):]] = fmt.Sprintf("%d %.20q", code, text)
		}
	}
	ask("before SIGTERM ")
	n.Signal(syscall.SIGTERM)
	testkit.WaitUntil(s.t, "the node is not ready", func() bool {
		code, _ := fetch(s.t, "http://"+n.Ops+"/readyz")
		return code != http.StatusOK
	})
	ask("after SIGTERM ")
	return found
}
