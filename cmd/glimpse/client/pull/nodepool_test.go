package pull

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// Nodes in the same zone share the work. Without any, the nodes with about the shortest
// round trip do.
func TestDownloadUsesNearestNodes(t *testing.T) {
	ms := time.Millisecond
	node := func(base string, near bool, rtt time.Duration) imageapi.Node {
		return imageapi.Node{URL: base, SameZone: near, RTT: rtt}
	}
	here := []imageapi.Node{node("a", true, ms), node("b", true, 50*ms), node("c", true, 60*ms), node("x", false, ms), node("y", false, 3*ms), node("z", false, 30*ms)}
	for name, c := range map[string]struct {
		list  []imageapi.Node
		use   int
		down  string
		wrong string
		slow  string
		want  string // nodes that eight calls return
	}{
		"nodes in the zone":             {here, 4, "", "", "", "abcabcab"},
		"at most two nodes":             {here, 2, "", "", "", "abababab"},
		"one node in its retry delay":   {here, 2, "a", "", "", "bcbcbcbc"},
		"whole zone in its retry delay": {here, 4, "abc", "", "", "xyxyxyxy"},
		"one corrupt node":              {here, 4, "", "b", "", "acacacac"},
		"whole zone corrupt":            {here, 4, "", "abc", "", "xyxyxyxy"},
		"all nodes corrupt":             {here, 2, "", "abcxyz", "", "abababab"},
		"one slow node":                 {here, 2, "", "", "a", "bbbbbbbb"},
		"only the slow node available":  {here, 2, "bc", "", "a", "aaaaaaaa"},
		"only a corrupt node":           {here[:1], 4, "", "a", "", "aaaaaaaa"},
		"only nodes in other zones":     {here[3:], 4, "", "", "", "xyxyxyxy"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newNodePool(new(imageapi.Session), c.list, c.use)
			avoid := avoidList{}
			now := time.Now()
			for _, n := range p.nodes {
				if strings.Contains(c.down, n.URL) {
					n.RetryAt = now.Add(time.Second)
				}
				if strings.Contains(c.wrong, n.URL) {
					avoid.corrupt = append(avoid.corrupt, n)
				}
				if n.URL == c.slow {
					avoid.slow = n
				}
			}
			got := ""
			for range 8 {
				n, _, err := p.selectNode(avoid, now)
				if n == nil || err != nil {
					t.Fatal(n, err)
				}
				got += n.URL
			}
			if got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestNodeIsExcludedAfterPermanentError(t *testing.T) {
	p := newNodePool(new(imageapi.Session), []imageapi.Node{{URL: "a", SameZone: true}, {URL: "b", SameZone: true}}, 2)
	gone := imageapi.Errorf(imageapi.NotFound, "it is deleted")
	for range 2 {
		n, err := p.acquire(t.Context(), avoidList{})
		if err != nil {
			t.Fatal(err)
		}
		p.releaseFailed(n, gone)
	}
	if _, err := p.acquire(t.Context(), avoidList{}); !errors.Is(err, gone) {
		t.Errorf("%v", err)
	}
}

// The pool waits for a good node in its retry delay instead of returning a node with corrupt
// data. After many failures of the good node, it returns the other one.
func TestPoolWaitsForNodeWithCorrectData(t *testing.T) {
	p := newNodePool(new(imageapi.Session), []imageapi.Node{{URL: "bad", SameZone: true}, {URL: "good"}}, 2)
	bad, good := p.nodes[0], p.nodes[1]
	now := time.Now()
	good.RetryAt, good.failures = now.Add(time.Second), 1
	avoid := avoidList{corrupt: []*node{bad}}
	if n, wait, err := p.selectNode(avoid, now); n != nil || wait != time.Second || err != nil {
		t.Errorf("%v, %v, %v", n, wait, err)
	}
	if n, _, _ := p.selectNode(avoid, good.RetryAt); n != good {
		t.Error("after its retry delay, the good node is not selected")
	}
	good.failures = maxAwaitedFailures + 1
	if n, _, _ := p.selectNode(avoid, now); n != bad {
		t.Error("the pool still waits for a node after many failures")
	}
}

// Connections that fail at the same time count as one failure.
func TestSimultaneousFailuresCountOnce(t *testing.T) {
	p := newNodePool(new(imageapi.Session), []imageapi.Node{{URL: "a"}}, 1)
	n := p.nodes[0]
	for range 8 {
		p.releaseFailed(n, errNoData)
	}
	if wait := time.Until(n.RetryAt); wait > minRetryDelay {
		t.Errorf("the retry delay is %v, want at most %v", wait, minRetryDelay)
	}
}

func TestDownloadContinuesOnNodeThatMissedItsHealthCheck(t *testing.T) {
	for _, withManifest := range []bool{true, false} {
		o := newTestImage(t, imageSize, 1)
		var healthy atomic.Bool
		late := o.serve(func(_ *server, w http.ResponseWriter, r *http.Request, _ []byte) bool {
			w.Header().Set("X-Glimpse-Node", "late")
			if !healthy.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return r.URL.Path == "/healthcheck"
		})
		endpoint := o.serve(func(_ *server, w http.ResponseWriter, _ *http.Request, _ []byte) bool {
			if healthy.Load() {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"nodes": [{"id": "late", "api": %q}]}`, late.Listener.Addr())
			return true
		})
		c, _ := o.config(endpoint)
		if !withManifest {
			c.Manifest = nil
		}
		var err error
		if c.Nodes, err = c.Session.ListNodes(t.Context(), ""); err != nil || len(c.Nodes) != 1 {
			t.Fatalf("the nodes are %+v: %v", c.Nodes, err)
		}
		healthy.Store(true)
		out := filepath.Join(t.TempDir(), "out")
		_, err = c.DownloadToFile(t.Context(), out)
		testkit.Must(t, err)
		o.checkFile(out)
	}
}
