package node

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestMonitoringListenerHasMetricsAndHealthButNoCommands(t *testing.T) {
	n := startNode(t, discardLog(), "listen.monitoring=127.0.0.1:0")
	ask := func(method, path string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.monitoring.ln.Addr().String()+path, nil)
		testkit.Must(t, err)
		resp, err := http.DefaultClient.Do(req)
		testkit.Must(t, err)
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		return resp.StatusCode, string(b)
	}
	for path, want := range map[string]string{"/livez": "ok", "/readyz": "ready", "/metrics": "glimpse_sent_bytes_total"} {
		if code, body := ask("GET", path); code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d without %q: %.200s", path, code, want, body)
		}
	}
	for path, method := range map[string]string{"/debug/pprof/": "GET", "/services": "GET", "/cluster/drain": "POST"} {
		if code, _ := ask(method, path); code != http.StatusNotFound {
			t.Errorf("%s %s: %d, want 404", method, path, code)
		}
	}
	n.health.draining.Store(true)
	if code, body := ask("GET", "/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("/readyz of a draining node: %d %s", code, body)
	}
}

// Unknown clients must not use up the files that the Image API needs for its connections.
func TestMonitoringListenerLimitsConnections(t *testing.T) {
	n := startNode(t, discardLog(), "listen.monitoring=127.0.0.1:0")
	var last net.Conn
	for range maxMonitoringConnections + 1 {
		conn, err := net.Dial("tcp", n.monitoring.ln.Addr().String())
		testkit.Must(t, err)
		defer conn.Close()
		last = conn
	}
	if _, err := io.WriteString(last, "GET /livez HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, last.SetReadDeadline(time.Now().Add(200*time.Millisecond)))
	if got, err := last.Read(make([]byte, 100)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%d bytes, %v", got, err)
	}
}
