package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// testNode is a node in the process of the test.
type testNode struct {
	*Node
	t       *testing.T
	drain   context.CancelFunc
	stopped <-chan struct{} // closed when Run has returned
}

// startNode starts a node on free ports. It stops at the end of the test.
func startNode(t *testing.T, log *slog.Logger, sets ...string) *testNode {
	t.Helper()
	return startReloadable(t, log, "", sets, Reload{})
}

// startReloadable starts a node with a configuration file.
func startReloadable(t *testing.T, log *slog.Logger, file string, sets []string, r Reload) *testNode {
	t.Helper()
	return startChanged(t, log, file, sets, r, func(*Node) {})
}

// startChanged starts a node after a change by the test. It returns when the node has registered its services and serves.
func startChanged(t *testing.T, log *slog.Logger, file string, sets []string, r Reload, change func(*Node)) *testNode {
	t.Helper()
	dir := t.TempDir()
	writeTestFile(t, dir, "node-id", testkit.ID(t))
	sets = append([]string{
		"data_dir=" + dir, "listen.api=127.0.0.1:0", "listen.ops=127.0.0.1:0", "cache.memory.size=64MiB", "cache.disk.size=0",
	}, sets...)
	r.Load = func() (config.Config, error) { return config.Load(file, nil, sets) }
	c, err := r.Load()
	testkit.Must(t, err)
	drain, endDrain := context.WithCancel(context.Background())
	cut, endCut := context.WithCancel(context.Background())
	n, err := New(drain, Options{Config: c, Log: log, Reload: r})
	testkit.Must(t, err)
	change(n)
	serving, stopped := make(chan struct{}), make(chan struct{})
	n.ops.http.BaseContext = func(net.Listener) context.Context {
		close(serving)
		return context.Background()
	}
	go func() {
		defer close(stopped)
		if err := n.Run(drain, cut); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() {
		endDrain()
		endCut()
		<-stopped
	})
	<-serving
	return &testNode{n, t, endDrain, stopped}
}

// get sends a request to the Image API, or to the operator API if path begins with ops.
func (r *testNode) get(path string) (code int, body string) {
	r.t.Helper()
	url := "http://" + r.api.Addr().String() + path
	if rest, ok := strings.CutPrefix(path, "ops"); ok {
		url = "http://" + r.ops.ln.Addr().String() + rest
	}
	resp, err := http.Get(url)
	testkit.Must(r.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(r.t, err)
	return resp.StatusCode, string(b)
}

// request sends a request to the Image API, and returns the answer's body.
func (r *testNode) request(method, path, kind, body string, want int) string {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.api.Addr().String()+path, strings.NewReader(body))
	testkit.Must(r.t, err)
	req.Header.Set("Content-Type", kind)
	resp, err := http.DefaultClient.Do(req)
	testkit.Must(r.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != want {
		r.t.Fatalf("%s %s: %d, want %d, %v: %s", method, path, resp.StatusCode, want, err, b)
	}
	return string(b)
}

func (r *testNode) upload(data string) (id string) {
	r.t.Helper()
	var m struct{ ID string }
	testkit.Must(r.t, json.Unmarshal([]byte(r.request("POST", "/v2/images", "application/json", `{"disk_format": "raw", "container_format": "bare"}`, 201)), &m))
	r.request("PUT", "/v2/images/"+m.ID+"/file", "application/octet-stream", data, 204)
	return m.ID
}

func (r *testNode) waitFor(path string, code int, text string) {
	r.t.Helper()
	testkit.Eventually(r.t, func() (bool, string) {
		got, body := r.get(path)
		return got == code && strings.Contains(body, text), fmt.Sprintf("%s: %d %s, want %d %s", path, got, body, code, text)
	})
}

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

func TestDrainingNodeIsLiveButNotReady(t *testing.T) {
	n := startNode(t, discardLog(), "limits.shutdown_delay=1h")
	for _, path := range []string{"/livez", "/healthcheck", "ops/livez", "ops/healthz", "ops/readyz"} {
		n.waitFor(path, 200, "")
	}
	n.drain()
	n.waitFor("/healthcheck", 503, "DRAINING")
	n.waitFor("ops/readyz", 503, "draining")
	for _, path := range []string{"/livez", "ops/livez", "ops/healthz"} {
		if code, _ := n.get(path); code != 200 {
			t.Errorf("%s: %d", path, code)
		}
	}
}

func TestDisableFileTakesNodeOutOfService(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disabled")
	n := startNode(t, discardLog(), "api.disable_by_file_path="+file)
	for _, disabled := range []bool{false, true, false} {
		want := 200
		if disabled {
			want = 503
			testkit.Must(t, os.WriteFile(file, nil, 0o600))
		} else {
			os.Remove(file)
		}
		for _, path := range []string{"/healthcheck", "ops/readyz"} {
			if code, body := n.get(path); code != want {
				t.Errorf("disabled %v: %s answers %d %s", disabled, path, code, body)
			}
		}
		if code, _ := n.get("/livez"); code != 200 {
			t.Errorf("disabled %v: /livez answers %d", disabled, code)
		}
	}
}

func TestWrongKeystonePasswordMakesNodeUnready(t *testing.T) {
	keystone, auth := startKeystone(t)
	keystone.FailWith(http.StatusUnauthorized)
	n := startNode(t, discardLog(), auth...)
	n.waitFor("ops/readyz", 503, "check auth.keystone.username, password")
	if code, body := n.get("/healthcheck"); code != 200 {
		t.Errorf("/healthcheck answers %d %s: the platform would restart the node for ever", code, body)
	}
	keystone.FailWith(0)
	n.health.keystone.SetCredentials(n.config.Auth.Keystone) // as a reload does
	n.waitFor("ops/readyz", 200, "ready")
}

func TestNodeStaysReadyDuringOutageGrace(t *testing.T) {
	reachable, since := false, time.Now()
	h := &health{grace: time.Minute, database: func() (bool, time.Time) { return reachable, since }}
	if ok, reasons := h.ready(); !ok || len(reasons) != 1 || !strings.Contains(reasons[0], "the database has not answered since") {
		t.Errorf("in the grace: %v %s", ok, reasons)
	}
	since = since.Add(-time.Minute)
	if ok, reasons := h.ready(); ok || len(reasons) != 1 {
		t.Errorf("after the grace: %v %s", ok, reasons)
	}
	reachable = true
	if ok, reasons := h.ready(); !ok || len(reasons) != 0 {
		t.Errorf("after the end of the outage: %v %s", ok, reasons)
	}
}

func TestReadyzReportsMissingStoreFolder(t *testing.T) {
	data := t.TempDir()
	t.Run("first start", func(t *testing.T) {
		n := startNode(t, slog.New(slog.DiscardHandler), "data_dir="+data)
		if code, body := n.get("ops/readyz"); code != 200 || strings.Contains(body, "store") {
			t.Errorf("%d %s", code, body)
		}
	})
	testkit.Must(t, os.Rename(filepath.Join(data, "images"), filepath.Join(data, "unmounted")))
	n := startNode(t, slog.New(slog.DiscardHandler), "data_dir="+data)
	if code, body := n.get("ops/readyz"); code != 200 || !strings.Contains(body, "store main") {
		t.Errorf("%d %s", code, body)
	}
}
