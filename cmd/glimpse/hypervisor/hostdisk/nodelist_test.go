package hostdisk

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// A host that knows only its endpoint waits as long as this node is dead.
func TestSearchForNodesIsRepeatedSoon(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	t.Cleanup(s.Close)
	n := &Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.Open(ctx, imageapi.Login{Endpoint: s.URL})
	}}
	if _, _, err := n.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.tasks.Wait()
	if got := n.searchInterval(); got != avoidTime {
		t.Errorf("the next search is after %s", got)
	}
	for range 20 { // a service can have only one node
		n.listed = time.Time{}
		if _, _, err := n.connect(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.tasks.Wait()
	}
	if got := n.searchInterval(); got != listInterval {
		t.Errorf("later searches are after %s", got)
	}
}

func TestHostFindsLateNodeWithoutItsEndpoint(t *testing.T) {
	var healthy atomic.Bool
	late := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Glimpse-Node", "late")
		if !healthy.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(late.Close)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if healthy.Load() {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"nodes": [{"id": "late", "api": %q}]}`, late.Listener.Addr())
	}))
	t.Cleanup(endpoint.Close)
	s, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: endpoint.URL})
	testkit.Must(t, err)
	t.Cleanup(s.Close)
	var n Nodes
	for search, want := range []int{1, 2, 2} {
		if n.list(t.Context(), s, s.SearchNodes); len(n.nodes) != want {
			t.Fatalf("after search %d, the host knows %d nodes, want %d", search+1, len(n.nodes), want)
		}
		healthy.Store(true)
	}
}
