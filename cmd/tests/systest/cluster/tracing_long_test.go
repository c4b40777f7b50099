//go:build long

package cluster

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// span is a span as a collector sees it.
type span struct {
	*tracepb.Span
	node string // service.instance.id
}

// traceCollector receives traces with OTLP over HTTP.
type traceCollector struct {
	*httptest.Server
	mu    sync.Mutex
	raw   []byte
	spans map[string]span // by span id
}

func newTraceCollector(t *testing.T) *traceCollector {
	c := &traceCollector{spans: map[string]span{}}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := c.receive(r); err != nil {
			t.Error(err)
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	}))
	t.Cleanup(c.Close)
	return c
}

func (c *traceCollector) receive(r *http.Request) error {
	if r.URL.Path != "/v1/traces" || r.Header.Get("Content-Type") != "application/x-protobuf" {
		return fmt.Errorf("%s %s", r.URL, r.Header.Get("Content-Type"))
	}
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	var data tracepb.TracesData
	if err := proto.Unmarshal(b, &data); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raw = append(c.raw, b...)
	for _, resource := range data.GetResourceSpans() {
		node := ""
		for _, a := range resource.GetResource().GetAttributes() {
			if a.GetKey() == "service.instance.id" {
				node = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				c.spans[string(s.GetSpanId())] = span{s, node}
			}
		}
	}
	return nil
}

// ancestors returns the spans above a span, beginning with the nearest.
func (c *traceCollector) ancestors(s span) (all []span) {
	for {
		above, ok := c.spans[string(s.GetParentSpanId())]
		if !ok {
			return all
		}
		all, s = append(all, above), above
	}
}

// A client begins a trace. It contains the request, the request to the node that owns the data, and the
// read from the image store on that node.
func TestTraceFollowsDownloadToImageStore(t *testing.T) {
	t.Parallel()
	c, web := newTraceCollector(t), testenv.Nginx(t, "")
	nodes := testenv.Cluster(t, 2, append([]string{"tracing.endpoint=" + c.URL, "tracing.sampling_ratio=0%"}, nodetest.WebStore...)...)
	// The other node owns half of the images.
	const images = 24
	for i := range images {
		w := nodetest.CreateWebImage(t, nodes[0], web, 1000+i)
		trace := fmt.Sprintf("%032x", 1+i)
		code, body := nodetest.On(t, nodes[0].API).Text("GET", "/v2/images/"+w.ID+"/file", "", "Traceparent", "00-"+trace+"-00000000000000ff-01", "X-Auth-Token", "a-secret-token")
		if code != 200 || !bytes.Equal([]byte(body), w.Data) {
			t.Fatalf("%d, %d bytes", code, len(body))
		}
	}
	for _, n := range nodes { // the nodes send the rest of the spans
		n.Stop()
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	complete, requests := 0, 0
	for _, s := range c.spans {
		if s.GetName() == "GET /v2/images/{id}/file" {
			requests++
			if hex.EncodeToString(s.GetParentSpanId()) != "00000000000000ff" {
				t.Errorf("the parent of the request is %x", s.GetParentSpanId())
			}
		}
		if s.GetName() != "read store" {
			continue
		}
		names := ""
		above := c.ancestors(s)
		for _, a := range above {
			names += a.GetName() + " < "
		}
		if names == "serve node < read from node < GET /v2/images/{id}/file < " && s.node == above[0].node && above[0].node != above[1].node && above[1].node == above[2].node {
			complete++
		}
	}
	if requests != images || complete == 0 {
		t.Errorf("%d spans of %d requests; %d traces reach the store of the other node", requests, images, complete)
		for _, s := range c.spans {
			t.Logf("%x %x < %x %s: %s", s.GetTraceId(), s.GetSpanId(), s.GetParentSpanId(), s.node, s.GetName())
		}
	}
	for _, secret := range []string{"a-secret-token", strings.TrimPrefix(web.URL, "http://")} {
		if bytes.Contains(c.raw, []byte(secret)) {
			t.Errorf("the spans contain %s", secret)
		}
	}
}
