package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

// logRecorder collects the entries of a JSON log.
type logRecorder struct{ testkit.Log }

// linesOf returns the entries of a request.
func (l *logRecorder) linesOf(t *testing.T, id string) (all []map[string]any) {
	t.Helper()
	for line := range strings.Lines(l.String()) {
		var v map[string]any
		testkit.Must(t, json.Unmarshal([]byte(line), &v))
		if v["request_id"] == id {
			all = append(all, v)
		}
	}
	return all
}

func newLoggedNode(t *testing.T, change func(*Config)) (*node, *logRecorder) {
	t.Helper()
	log := &logRecorder{}
	return newNode(t, func(c *Config) {
		c.Log = slog.New(slog.NewJSONHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		if change != nil {
			change(c)
		}
	}), log
}

func TestEachRequestHasOneAccessLogEntry(t *testing.T) {
	n, log := newLoggedNode(t, nil)
	data := strings.Repeat("x", 100_000)
	full, queued := n.newActiveImage(memberToken, "", []byte(data)), n.newImage(memberToken, "")
	image := func(id, rest string) string { return "/v2/images/" + id + rest }
	octets := []string{"Content-Type: application/octet-stream", "Content-Length: 5"}
	for i, c := range []struct {
		method, path, token string
		headers             []string
		body                string
		status              int
		received, sent      int // sent -1: the size of the response body
	}{
		{"GET", "/v2/images?name=x", memberToken, nil, "", 200, 0, -1},
		{"POST", "/v2/images", memberToken, []string{"Content-Length: 2"}, "{}", 201, 2, -1},
		{"GET", image(full, "/file"), memberToken, nil, "", 200, 0, 100_000},
		{"GET", image(full, "/file"), memberToken, []string{"Range: bytes=5-14"}, "", 206, 0, 10},
		{"HEAD", image(full, "/file"), memberToken, nil, "", 200, 0, 0},
		{"GET", image(queued, "/file"), memberToken, nil, "", 204, 0, 0},
		{"PUT", image(full, "/file"), memberToken, octets, "12345", 409, 0, -1},
		{"PUT", image(full, "/file"), memberToken, append([]string{"Expect: 100-continue"}, octets...), "", 409, 0, -1},
		{"PUT", image(queued, "/file"), memberToken, append([]string{"Expect: 100-continue"}, octets...), "12345", 204, 5, 0},
		{"GET", image(full, ""), "", nil, "", 401, 0, -1},
		{"GET", image(full, ""), "away", nil, "", 503, 0, -1},
		{"GET", "/v2/nothing", memberToken, nil, "", 404, 0, -1},
		{"PROPFIND", "/v2/images", memberToken, nil, "", 405, 0, -1},
		{"OPTIONS", "/v2/images", memberToken, nil, "", 200, 0, 0},
		{"GET", "/healthcheck", "", nil, "", 200, 0, -1},
		{"GET", "/", "", nil, "", 300, 0, -1},
	} {
		t.Run(fmt.Sprintf("%d %s %s %d", i, c.method, c.path, c.status), func(t *testing.T) {
			id := fmt.Sprintf("req-%d", i)
			conn, r := n.sendRaw(formatRequest(c.method, c.path, c.token, append(c.headers, "Connection: close", requestIDHeader+": "+id)...) + c.body)
			defer conn.Close()
			resp, err := http.ReadResponse(r, &http.Request{Method: c.method})
			testkit.Must(t, err)
			if resp.StatusCode == 100 {
				resp, err = http.ReadResponse(r, &http.Request{Method: c.method})
				testkit.Must(t, err)
			}
			body, err := io.ReadAll(resp.Body)
			testkit.Must(t, err)
			resp.Body.Close()
			if c.sent < 0 {
				c.sent = len(body)
			}
			path, _, _ := strings.Cut(c.path, "?")
			testkit.WaitUntil(t, "the line is written", func() bool { return len(log.linesOf(t, id)) > 0 })
			time.Sleep(10 * time.Millisecond) // time for an unexpected second entry
			lines := log.linesOf(t, id)
			v := lines[0]
			if len(lines) != 1 || v["msg"] != "request" || v["method"] != c.method || v["path"] != path || v["client"] != "127.0.0.1" ||
				v["status"] != float64(c.status) || resp.StatusCode != c.status || v["received"] != float64(c.received) || v["sent"] != float64(c.sent) {
				t.Errorf("%s; want %d, received %d, sent %d: %v", resp.Status, c.status, c.received, c.sent, lines)
			}
			if reason, refused := v["error"], c.status >= 400 && c.status != 405; (reason != nil) != refused {
				t.Errorf("the reason in the log is %v", reason)
			}
			if d, ok := v["duration"].(float64); !ok || d <= 0 {
				t.Errorf("duration %v", v["duration"])
			}
		})
	}
	if s := log.String(); strings.Contains(s, "name=x") || strings.Contains(s, memberToken) {
		t.Errorf("a query or a token is in the log: %s", s)
	}
}

// The entry contains the number of sent bytes. Its level shows whether the client or the
// server caused the interruption.
func TestInterruptedDownloadIsLoggedOnce(t *testing.T) {
	n, log := newLoggedNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(16<<20))
	conn, r := n.sendRaw(formatRequest("GET", "/v2/images/"+id+"/file", memberToken, requestIDHeader+": req-cut"))
	_, err := io.CopyN(io.Discard, r, 100_000)
	testkit.Must(t, err)
	testkit.Must(t, conn.(*net.TCPConn).SetLinger(0))
	conn.Close()
	testkit.WaitUntil(t, "the line is written", func() bool { return len(log.linesOf(t, "req-cut")) > 0 })
	lines := log.linesOf(t, "req-cut")
	v := lines[0]
	if sent, _ := v["sent"].(float64); len(lines) != 1 || v["level"] != "INFO" || v["error"] == nil || sent < 50_000 || sent >= 16<<20 {
		t.Errorf("%v", lines)
	}

	n.store.Replace("direct", backendtest.MakeData(500_000))
	broken := n.newImage(memberToken, "")
	testkit.Must(t, n.setLocation(broken, "mem://m/direct", 500_000))
	if r := n.get(memberToken, "/v2/images/"+broken+"/file", "Range", "bytes=0-9"); r.code != 206 {
		t.Fatal(r.code)
	}
	n.store.Replace("direct", bytes.Repeat([]byte("evil"), 125_000))
	_, r = n.sendRaw(formatRequest("GET", "/v2/images/"+broken+"/file", memberToken, requestIDHeader+": req-broken"))
	_, _ = io.Copy(io.Discard, r)
	testkit.WaitUntil(t, "the line is written", func() bool { return len(log.linesOf(t, "req-broken")) > 0 })
	if lines := log.linesOf(t, "req-broken"); len(lines) != 1 || lines[0]["level"] == "INFO" || lines[0]["error"] == nil {
		t.Errorf("%v", lines)
	}
}

func TestMalformedRequestIsLogged(t *testing.T) {
	n, log := newLoggedNode(t, nil)
	_, r := n.sendRaw("GET /v2/images HTTP/1.1\r\nHost: x\r\nbad header\r\n\r\n")
	got := readResponse(t, r)
	if lines := log.linesOf(t, got.header.Get(requestIDHeader)); len(lines) != 1 || lines[0]["status"] != 400.0 || lines[0]["client"] != "127.0.0.1" {
		t.Errorf("%v", lines)
	}
}

func TestMalformedBodyDoesNotFillTheLog(t *testing.T) {
	n, log := newLoggedNode(t, nil)
	member := `"` + strings.Repeat("x", 100_000) + `": 1`
	n.request(memberToken, "POST", "/v2/images", "{"+member+","+member+"}", requestIDHeader, "req-long")
	if lines := log.linesOf(t, "req-long"); len(lines) != 1 || lines[0]["status"] != 400.0 || len(fmt.Sprint(lines[0]["error"])) > 1000 {
		t.Errorf("%.1000v", lines)
	}
}

// Any client can send X-Forwarded-For, so only the part that trusted proxies have written
// counts.
func TestAccessLogNamesClientBehindTrustedProxies(t *testing.T) {
	for _, c := range []struct{ trusted, forwarded, want string }{
		{"", "192.0.2.1", "127.0.0.1"},
		{"10.0.0.0/8", "192.0.2.1", "127.0.0.1"},
		{"127.0.0.0/8", "", "127.0.0.1"},
		{"127.0.0.0/8", "192.0.2.1", "192.0.2.1"},
		{"127.0.0.0/8", "198.51.100.7, 192.0.2.1", "192.0.2.1"},
		{"127.0.0.0/8 10.0.0.0/8", "198.51.100.7, 192.0.2.1, 10.1.1.1", "192.0.2.1"},
		{"127.0.0.0/8", "192.0.2.1:4711", "192.0.2.1"},
		{"127.0.0.0/8", "[2001:db8::1]:4711", "2001:db8::1"},
		{"127.0.0.0/8", "2001:db8::1", "2001:db8::1"},
		{"127.0.0.0/8", "192.0.2.1, unknown", "127.0.0.1"},
		{"127.0.0.0/8", "status=200 evil", "127.0.0.1"},
	} {
		n, log := newLoggedNode(t, func(cfg *Config) {
			for p := range strings.FieldsSeq(c.trusted) {
				cfg.TrustedProxies = append(cfg.TrustedProxies, netip.MustParsePrefix(p))
			}
		})
		n.get("", "/versions", "X-Forwarded-For", c.forwarded, requestIDHeader, "req-1")
		if lines := log.linesOf(t, "req-1"); len(lines) != 1 || lines[0]["client"] != c.want {
			t.Errorf("%+v: %v", c, lines)
		}
	}
}
