package node

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"

	"github.com/prometheus/client_golang/prometheus"
)

// startOpsServer starts an operator API that accepts requests to drain.
func startOpsServer(t *testing.T, c config.Config) *opsServer {
	t.Helper()
	o, err := newOpsServer(t.Context(), c, prometheus.NewRegistry(), &health{}, nil, discardLog(), func(mux *http.ServeMux) {
		mux.HandleFunc("POST /cluster/drain", func(w http.ResponseWriter, r *http.Request) {
			if !rejectForeignRequest(w, r) {
				writeJSON(w, struct{}{}, nil)
			}
		})
	})
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- o.serve() }()
	t.Cleanup(func() {
		if err := o.close(); err != nil {
			t.Error(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return o
}

// requestDrain sends a request to drain and returns its error.
func requestDrain(c *opsapi.Client, err error) error {
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Drain(context.Background(), "", time.Minute, false)
	return err
}

func TestOpsSocketReplacesStaleSocket(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "ops.sock")
	// This socket belongs to a node that was killed.
	old, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	testkit.Must(t, err)
	old.SetUnlinkOnClose(false)
	testkit.Must(t, old.Close())
	c := config.Default()
	c.Listen.Ops = "unix:" + path
	startOpsServer(t, c)
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o660 {
		t.Errorf("%v %v", st.Mode(), err)
	}
	if err := requestDrain(opsapi.NewClient(c, opsapi.Credentials{})); err != nil {
		t.Error(err)
	}
	if _, err := newOpsServer(t.Context(), c, prometheus.NewRegistry(), &health{}, nil, discardLog()); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Errorf("a second node: %v", err)
	}
}

// A wrong path in the configuration must not delete a file.
func TestOpsSocketDoesNotReplaceFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "registry.db")
	testkit.Must(t, os.WriteFile(path, []byte("precious"), 0o600))
	c := config.Default()
	c.Listen.Ops = "unix:" + path
	if o, err := newOpsServer(t.Context(), c, prometheus.NewRegistry(), &health{}, nil, discardLog()); err == nil {
		t.Errorf("it listens in the place of a file: %v", o.close())
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "precious" {
		t.Errorf("%q %v", b, err)
	}
}

func TestOpsServerRequiresClientCertificate(t *testing.T) {
	cert, key := testenv.Certificate(t)
	operator, operatorKey := testenv.Certificate(t)
	other, otherKey := testenv.Certificate(t)
	c := config.Default()
	c.Listen.Ops, c.Listen.OpsTLS = "127.0.0.1:0", config.OpsTLS{Cert: cert, Key: key, ClientCA: operator}
	o := startOpsServer(t, c)
	at := o.ln.Addr().String()
	if err := requestDrain(opsapi.NewRemoteClient(at, opsapi.Credentials{CA: cert, Cert: operator, Key: operatorKey})); err != nil {
		t.Error(err)
	}
	for name, files := range map[string]opsapi.Credentials{
		"no certificate":            {CA: cert},
		"certificate of another CA": {CA: cert, Cert: other, Key: otherKey},
		"server with an unknown CA": {CA: other, Cert: operator, Key: operatorKey},
	} {
		if err := requestDrain(opsapi.NewRemoteClient(at, files)); err == nil {
			t.Errorf("%s: the request was accepted", name)
		}
	}
	c.Listen.Ops, c.Listen.OpsTLS = at, config.OpsTLS{}
	if err := requestDrain(opsapi.NewClient(c, opsapi.Credentials{})); err == nil {
		t.Error("plain text: the request was accepted")
	}
}

// A web page in a browser on this machine can use a host name that resolves to this machine, and send forms.
func TestOpsServerRefusesWebPages(t *testing.T) {
	c := config.Default()
	c.Listen.Ops, c.Listen.AllowedHosts = "127.0.0.1:0", []string{"ops.example.org"}
	o := startOpsServer(t, c)
	for _, q := range []struct {
		method, path, host, header, value string
		want                              int
	}{
		{"POST", "/cluster/drain", "127.0.0.1:9294", "Content-Type", "application/json", 200},
		{"POST", "/cluster/drain", "127.0.0.1:9294", "Content-Type", "application/x-www-form-urlencoded", 403},
		{"POST", "/cluster/drain", "rebind.example:9294", "Origin", "http://rebind.example:9294", 403},
		{"GET", "/debug/pprof/cmdline", "localhost:9294", "", "", 200},
		{"GET", "/debug/pprof/cmdline", "ops.example.org", "Accept-Language", "en", 200},
		{"GET", "/debug/pprof/cmdline", "proxy.example.org", "", "", 200},
		{"GET", "/debug/pprof/cmdline", "rebind.example", "Accept-Language", "en", 403},
		{"GET", "/debug/pprof/cmdline", "localhost:9294", "Origin", "http://rebind.example", 403},
		{"GET", "/debug/pprof/goroutine?debug=1", "rebind.example", "Accept-Language", "en", 403},
		{"GET", "/services", "rebind.example", "Accept-Language", "en", 403},
		{"GET", "/none", "rebind.example", "Accept-Language", "en", 403},
		{"GET", "/metrics", "rebind.example", "Accept-Language", "en", 200},
		{"GET", "/livez", "rebind.example", "Origin", "http://rebind.example", 200},
	} {
		r, err := http.NewRequestWithContext(t.Context(), q.method, "http://"+o.ln.Addr().String()+q.path, nil)
		testkit.Must(t, err)
		r.Host = q.host
		if q.header != "" {
			r.Header.Set(q.header, q.value)
		}
		answer, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		if answer.Body.Close(); answer.StatusCode != q.want {
			t.Errorf("%+v: %d", q, answer.StatusCode)
		}
	}
}
