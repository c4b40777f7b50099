package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// stagedElsewhere creates an image that a Glance at this address has staged.
func (n *node) stagedElsewhere(address string) (id string) {
	n.t.Helper()
	id = n.newImage(memberToken, "")
	_, err := n.registry.Update(n.t.Context(), id, func(m *image.Image) error {
		m.Status, m.Properties = image.Uploading, map[string]string{"os_glance_stage_host": address}
		return nil
	})
	testkit.Must(n.t, err)
	return id
}

// otherGlance records the requests that it receives, and answers all with the same code.
type otherGlance struct {
	*httptest.Server
	mu       sync.Mutex
	code     int
	requests []string
}

func newOtherGlance(t *testing.T, code int) *otherGlance {
	g := &otherGlance{code: code}
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.requests = append(g.requests, r.Method+" "+r.URL.Path+" "+r.Header.Get("X-Auth-Token")+" "+string(b))
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("X-Openstack-Request-Id", "req-other")
		w.WriteHeader(g.code)
		if g.code >= 400 {
			_, _ = io.WriteString(w, "the reason")
		}
	}))
	t.Cleanup(g.Close)
	return g
}

const importDirect = `{"method":{"name":"glance-direct"}}`

func forwardTo(t *testing.T, urls ...string) func(*Config) {
	client := &http.Client{Transport: &http.Transport{}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	t.Cleanup(client.CloseIdleConnections)
	return func(c *Config) { c.GlanceURLs, c.GlanceClient = urls, client }
}

func TestTokenIsSentOnlyToConfiguredGlance(t *testing.T) {
	known, unknown := newOtherGlance(t, 202), newOtherGlance(t, 202)
	n := newNode(t, forwardTo(t, known.URL+"/"))
	id := n.stagedElsewhere(unknown.URL)
	if r := n.request(memberToken, "POST", "/v2/images/"+id+"/import", importDirect); r.code != 409 {
		t.Errorf("import: %d %s", r.code, r.body)
	}
	if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 {
		t.Errorf("delete: %d %s", r.code, r.body)
	}
	if len(unknown.requests) != 0 {
		t.Errorf("sent to an unknown address: %q", unknown.requests)
	}
	id = n.stagedElsewhere(known.URL)
	r := n.request(memberToken, "POST", "/v2/images/"+id+"/import", importDirect)
	if r.code != 202 || r.header.Get("X-Openstack-Request-Id") != "req-other" {
		t.Errorf("import: %d %v", r.code, r.header)
	}
	if want := "POST /v2/images/" + id + "/import " + memberToken + " " + importDirect; len(known.requests) != 1 || known.requests[0] != want {
		t.Errorf("sent %q, want %q", known.requests, want)
	}
	if r := n.request(readerToken, "POST", "/v2/images/"+id+"/import", importDirect); r.code != 403 || len(known.requests) != 1 {
		t.Errorf("by a reader: %d, sent %q", r.code, known.requests)
	}
}

func TestRefusalOfOtherGlanceIsReturned(t *testing.T) {
	g := newOtherGlance(t, 409)
	n := newNode(t, forwardTo(t, g.URL))
	id := n.stagedElsewhere(g.URL)
	for _, r := range []response{n.request(memberToken, "POST", "/v2/images/"+id+"/import", importDirect), n.request(memberToken, "DELETE", "/v2/images/"+id, "")} {
		if r.code != 409 || string(r.body) != "the reason" {
			t.Errorf("%d %s", r.code, r.body)
		}
	}
}

func TestStagedImageIsDeletedAlthoughOtherGlanceIsGone(t *testing.T) {
	g := newOtherGlance(t, 202)
	n := newNode(t, forwardTo(t, g.URL))
	id := n.stagedElsewhere(g.URL)
	g.Close()
	if r := n.request(memberToken, "POST", "/v2/images/"+id+"/import", importDirect); r.code != 504 {
		t.Errorf("import: %d %s", r.code, r.body)
	}
	if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 {
		t.Errorf("delete: %d %s", r.code, r.body)
	}
}

// The address of the other Glance leads back to the same node.
func TestForwardingLoopEnds(t *testing.T) {
	var back http.Handler
	loop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { back.ServeHTTP(w, r) }))
	defer loop.Close()
	n := newNode(t, forwardTo(t, loop.URL))
	back = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.addr})
	id := n.stagedElsewhere(loop.URL)
	if r := n.request(memberToken, "POST", "/v2/images/"+id+"/import", importDirect); r.code != 409 {
		t.Errorf("import: %d %s", r.code, r.body)
	}
	if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 {
		t.Errorf("delete: %d %s", r.code, r.body)
	}
}
