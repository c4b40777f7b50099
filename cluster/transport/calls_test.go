package transport

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/placement"
)

type callLimits struct {
	kiB, ownSlots int
	longAnswer    bool
}

// releasedCalls has the limits on which released nodes rely. A new call needs no line.
var releasedCalls = map[string]callLimits{
	"ping": {kiB: 16}, "drop": {kiB: 16}, "list": {kiB: 16}, "popular": {kiB: 16}, "take": {kiB: 16},
	"report": {kiB: 16}, "direct": {kiB: 16}, "support": {kiB: 16, longAnswer: true},
	"roster": {kiB: 144}, "upstream": {kiB: 144}, "members": {kiB: 1040},
	"diagnosis": {kiB: 144, ownSlots: 128}, "stat": {kiB: 16, ownSlots: 128},
	"link": {kiB: 16, ownSlots: 1024}, "via": {kiB: 16, ownSlots: 1024}, "store-work": {kiB: 16, ownSlots: 256},
	"history": {kiB: 144, longAnswer: true}, "capacity": {kiB: 16, ownSlots: 128},
	"filler": {kiB: 16, longAnswer: true}, "delegate": {kiB: 144, ownSlots: 128, longAnswer: true},
	"ahead": {kiB: 16, ownSlots: 256},
}

// serveCalls starts the node b, and returns a client of the node a.
func serveCalls(t *testing.T, c ServerConfig) (*Server, *Client, placement.Node) {
	c.Node, c.Log = "b", slog.New(slog.DiscardHandler)
	s := NewServer(c)
	web := httptest.NewServer(&s.mux)
	t.Cleanup(web.Close)
	client := NewClient(ClientConfig{Self: "a", Log: c.Log, StallTimeout: time.Minute, ConnectTimeout: time.Minute})
	t.Cleanup(client.Close)
	return s, client, placement.Node{ID: c.Node, Peer: web.Listener.Addr().String()}
}

func TestEachCallKeepsItsLimits(t *testing.T) {
	found := map[string]callLimits{}
	for _, c := range allCalls {
		name, ok := strings.CutPrefix(c.path, "/glimpse/peer/v1/")
		if _, taken := found[name]; taken || !ok {
			t.Fatalf("%s: each call needs its own path below PathPrefix", c.path)
		}
		s, client, at := serveCalls(t, ServerConfig{})
		if c != callPing && c != callStat && c != callDrop { // each server answers these
			if _, err := client.Ask(t.Context(), at, c, nil); !errors.Is(err, cluster.ErrUnsupported) {
				t.Errorf("%s without a handler: %v", name, err)
			}
			s.Handle(c, func(_ context.Context, question []byte) ([]byte, error) { return question, nil })
			if got, err := client.Ask(t.Context(), at, c, []byte("[1]")); err != nil || string(got) != "[1]" {
				t.Errorf("%s answers %q, %v", name, got, err)
			}
		}
		size, free := MaxMessage+int(c.extraBytes), s.callSlots[c]
		for range cap(free) {
			free <- struct{}{}
		}
		for want, got := range map[int]int{
			http.StatusServiceUnavailable:    statusOf(s, http.MethodPost, c, "b", size),
			http.StatusRequestEntityTooLarge: statusOf(s, http.MethodPost, c, "b", size+1),
			http.StatusMisdirectedRequest:    statusOf(s, http.MethodPost, c, "other", size),
			http.StatusMethodNotAllowed:      statusOf(s, http.MethodGet, c, "b", size),
		} {
			if got != want {
				t.Errorf("%s: status %d, want %d", name, got, want)
			}
		}
		limits := callLimits{kiB: size >> 10, longAnswer: c.longAnswer}
		if statusOf(s, http.MethodPost, callPing, "b", MaxMessage) == http.StatusOK {
			limits.ownSlots = cap(free)
		}
		found[name] = limits
	}
	for name, want := range releasedCalls {
		if found[name] != want {
			t.Errorf("%s has %+v, but released nodes have %+v", name, found[name], want)
		}
	}
}

// statusOf returns the status for a message of size bytes.
func statusOf(s *Server, method string, c *Call, to string, size int) int {
	body := bytes.Repeat([]byte(" "), size)
	copy(body, `{"from": "a", "to": "`+to+`", "image": "1"}`)
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest(method, c.path, bytes.NewReader(body)))
	return w.Code
}
