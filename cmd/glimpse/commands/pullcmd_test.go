package commands

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
)

// serveImage starts an Image API with one image. It sends the data in two parts with a pause
// between them.
func serveImage(t *testing.T, data []byte, between time.Duration) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v2/images", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"images": [{"id": "x", "status": "active", "size": %d}]}`, len(data))
	})
	mux.HandleFunc("GET /v2/images/x/file", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(data[:len(data)/2])
		w.(http.Flusher).Flush()
		time.Sleep(between)
		_, _ = w.Write(data[len(data)/2:])
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s
}

// - and /dev/stdout mean standard output, and pull never replaces them by a file.
func TestPullToStandardOutput(t *testing.T) {
	data := bytes.Repeat([]byte("data"), 1000)
	s := serveImage(t, data, 0)
	for _, name := range []string{"-", "/dev/stdout"} {
		code, out, _ := runCommand("pull", "-q", "--endpoint", s.URL, "x", name)
		if code != 0 || out != string(data) {
			t.Errorf("%s: exit code %d, %d bytes of output", name, code, len(out))
		}
		terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
		testkit.Must(t, err)
		defer terminal.Close()
		c := pullCmd{Image: "x", File: name, Streams: 1, Nodes: 1, Stall: 1, GiveUp: 1}
		if code := exitCode(c.Run(t.Context(), terminal)); code != 2 {
			t.Errorf("%s: to a terminal ends with %d", name, code)
		}
	}
}

// captureStderr returns the text that do writes to standard error.
func captureStderr(t *testing.T, do func()) string {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "said"))
	testkit.Must(t, err)
	defer f.Close()
	was := os.Stderr
	os.Stderr = f
	defer func() { os.Stderr = was }()
	do()
	b, err := os.ReadFile(f.Name())
	testkit.Must(t, err)
	return string(b)
}

// Without a terminal, there is no progress bar, and the summary is a single line.
func TestProgressBarOnlyOnTerminal(t *testing.T) {
	s := serveImage(t, bytes.Repeat([]byte("data"), 1000), 300*time.Millisecond) // long enough to draw the progress bar
	text := captureStderr(t, func() {
		if code, _, errs := runCommand("pull", "--endpoint", s.URL, "x", filepath.Join(t.TempDir(), "out")); code != 0 || errs != "" {
			t.Errorf("ended with %d: %s", code, errs)
		}
	})
	if strings.Count(text, "\n") != 1 || strings.ContainsAny(text, "\r\x1b") || !strings.HasPrefix(text, "x: ") {
		t.Errorf("%q", text)
	}
}

// A full disk is reported as a local error.
func TestPullReportsFullDisk(t *testing.T) {
	s := serveImage(t, bytes.Repeat([]byte("data"), 1000), 0)
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	testkit.Must(t, err)
	defer full.Close()
	c := pullCmd{Endpoint: s.URL, Quiet: true, Image: "x", File: "-", Streams: 1, Nodes: 1, Stall: 1e9, GiveUp: 1e9}
	if err := c.Run(t.Context(), full); exitCode(err) != 1 || !strings.Contains(err.Error(), "no space left on device") {
		t.Errorf("%v", err)
	}
}

// Every signal that ends a command lets it clean up, except for ignored signals.
func TestInterruptSignalsExceptIgnored(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			continue // the tests run under nohup
		}
		err := apiFlags{Endpoint: "http://127.0.0.1:1"}.withSession(t.Context(), func(ctx context.Context, _ *imageapi.Session) error {
			if err := syscall.Kill(os.Getpid(), sig); err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if exitCode(err) != 130 {
			t.Errorf("%v: %v", sig, err)
		}
	}
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	if list := interruptSignals(); slices.Contains(list, os.Signal(syscall.SIGHUP)) || len(list) != 2 {
		t.Errorf("%v", list)
	}
}

func TestPullNamesEachCauseOfRetriesOnce(t *testing.T) {
	s := startTestNode(t, "cache.disk.size=0")
	id := s.push("--name a --disk-format raw --container-format bare", 1000)
	target, err := url.Parse(s.url)
	testkit.Must(t, err)
	var failures atomic.Int32
	sick := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/nodes"):
			http.NotFound(w, r)
		case strings.HasSuffix(r.URL.Path, "/file") && failures.Add(-1) >= 0:
			http.Error(w, "the store is sick", http.StatusServiceUnavailable)
		default:
			httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
		}
	}))
	defer sick.Close()
	s.url = sick.URL
	for rest, want := range map[string]int{"-": 1, filepath.Join(t.TempDir(), "out"): 1, "- -q": 0} {
		failures.Store(2)
		text := captureStderr(t, func() { s.user("pull "+id+" "+rest, 0) })
		if strings.Count(text, "trying again") != want || strings.Count(text, "the store is sick") != want {
			t.Errorf("%s: %s", rest, text)
		}
	}
}

func TestPullNamesResetsOfEachNodeOnce(t *testing.T) {
	text := captureStderr(t, func() {
		var p pull.Config
		pullCmd{}.showProgress(&p, pullCmd{}.progressBar(1, ""))
		for i := range 6 {
			local, node := &net.TCPAddr{IP: net.IPv6loopback, Port: 40000 + i}, &net.TCPAddr{Port: 9292 + i%2}
			p.OnRetry(&net.OpError{Op: "read", Net: "tcp", Source: local, Addr: node, Err: syscall.ECONNRESET})
		}
	})
	if strings.Count(text, "trying again") != 2 {
		t.Error(text)
	}
}

// A gateway can put the id of each request into its errors.
func TestPullNamesAtMostTenCauses(t *testing.T) {
	text := captureStderr(t, func() {
		var p pull.Config
		pullCmd{}.showProgress(&p, pullCmd{}.progressBar(1, ""))
		for i := range 100 {
			p.OnRetry(fmt.Errorf("busy, reference %d", i))
		}
	})
	if lines := strings.Count(text, "trying again"); lines != 10 {
		t.Errorf("%d lines name a retry", lines)
	}
}
