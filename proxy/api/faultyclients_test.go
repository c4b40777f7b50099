package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

func (n *node) imageStatus(id string) string {
	n.t.Helper()
	return fmt.Sprint(n.get(memberToken, "/v2/images/"+id).decodeJSON(n.t)["status"])
}

// checkNothingLeft checks that a failed upload has left no data and no lock on the image.
func (n *node) checkNothingLeft(id string) {
	n.t.Helper()
	testkit.WaitUntil(n.t, "the image is queued again", func() bool { return n.imageStatus(id) == "queued" })
	testkit.WaitUntil(n.t, "the partial upload is removed", func() bool {
		left := n.store.Len()
		testkit.Must(n.t, n.store.Pending(n.t.Context(), func(backends.Locator, time.Time) error { left++; return nil }))
		return left == 0
	})
}

func TestInterruptedUploadLeavesNothing(t *testing.T) {
	n := newNode(t, nil)
	const size = 300_000
	data := backendtest.MakeData(size)
	for _, sent := range []int{0, 1, 8192, 65_536, 65_537, 200_000, size - 1} {
		for how, cut := range map[string]func(net.Conn){
			"FIN": func(c net.Conn) { c.(*net.TCPConn).CloseWrite() },
			"RST": func(c net.Conn) { c.(*net.TCPConn).SetLinger(0); c.Close() },
		} {
			id := n.newImage(memberToken, "")
			c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", fmt.Sprint("Content-Length: ", size)))
			_, err := c.Write(data[:sent])
			testkit.Must(t, err)
			if sent > 0 {
				testkit.WaitUntil(t, "the upload begins", func() bool { return n.imageStatus(id) == "saving" })
			}
			cut(c)
			if how == "FIN" && sent > 0 {
				if got := readResponse(t, r); got.code != 400 {
					t.Errorf("%d bytes: %d", sent, got.code)
				}
			}
			n.checkNothingLeft(id)
			if got := n.upload(memberToken, id, data); got.code != 204 {
				t.Errorf("%d bytes, %s: the next upload %d %s", sent, how, got.code, got.body)
			}
			testkit.Must(t, n.store.Delete(t.Context(), n.imageLocator(id)))
		}
	}
}

// A body without Content-Length is complete only after its last chunk.
func TestInterruptedChunkedUploadLeavesNothing(t *testing.T) {
	n := newNode(t, nil)
	const size = 300_000
	data := backendtest.MakeData(size)
	whole := append(fmt.Appendf(nil, "%x\r\n", 100_000), data[:100_000]...)
	whole = append(append(fmt.Appendf(whole, "\r\n%x\r\n", 200_000), data[100_000:]...), "\r\n0\r\n\r\n"...)
	first := len("186a0\r\n") + 100_000 // the end of the first chunk
	for _, sent := range []int{3, 7, 8, 65_536 + 7, first, first + 1, first + 2, first + 5, first + 9, first + 10, 200_000, len(whole) - 7, len(whole) - 5, len(whole) - 4, len(whole) - 2, len(whole) - 1, len(whole)} {
		id := n.newImage(memberToken, "")
		c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Transfer-Encoding: chunked"))
		_, err := c.Write(whole[:sent])
		testkit.Must(t, err)
		c.(*net.TCPConn).CloseWrite()
		got := readResponse(t, r)
		if sent == len(whole) {
			if got.code != 204 || n.imageStatus(id) != "active" {
				t.Errorf("whole: %d %s", got.code, got.body)
			}
			break
		}
		if got.code != 400 {
			t.Errorf("%d of %d bytes: %d %s", sent, len(whole), got.code, got.body)
		}
		n.checkNothingLeft(id)
	}
}

// imageLocator returns the location of an image's data.
func (n *node) imageLocator(id string) backends.Locator {
	n.t.Helper()
	m, err := n.registry.Get(n.t.Context(), id)
	testkit.Must(n.t, err)
	return backends.NewLocator(m.Locations[0].URL.Reveal())
}

func TestStalledUploadTimesOut(t *testing.T) {
	n := newNode(t, func(c *Config) { c.StallTimeout = 300 * time.Millisecond })
	id := n.newImage(memberToken, "")
	c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 300000"))
	_, err := c.Write(make([]byte, 10_000))
	testkit.Must(t, err)
	if got := readResponse(t, r); got.code != 408 {
		t.Errorf("%d", got.code)
	}
	n.checkNothingLeft(id)
}

func TestUploadBelowMinimumRateTimesOut(t *testing.T) {
	n := newNode(t, func(c *Config) { c.StallTimeout = 300 * time.Millisecond; c.MinRate = 100_000 })
	id := n.newImage(memberToken, "")
	c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 300000"))
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
				if _, err := c.Write([]byte("x")); err != nil {
					return
				}
			}
		}
	}()
	if got := readResponse(t, r); got.code != 408 {
		t.Errorf("%d", got.code)
	}
	close(stop)
	n.checkNothingLeft(id)
}

func TestIncompleteHeaderTimesOut(t *testing.T) {
	n := newNode(t, func(c *Config) { c.HeaderTimeout = 200 * time.Millisecond })
	c, r := n.sendRaw("GET /v2/images HTTP/1.1\r\nHost: x\r\nX-A: ")
	if got := readResponse(t, r); got.code != 408 {
		t.Errorf("%d", got.code)
	}
	if _, err := r.ReadByte(); err == nil {
		t.Error("the connection stays open")
	}
	c.Close()
}

func TestMalformedRequestsAreRefused(t *testing.T) {
	n := newNode(t, nil)
	for name, c := range map[string]struct {
		text string
		want int
	}{
		"huge header":   {"GET / HTTP/1.1\r\nHost: x\r\nX-A: " + strings.Repeat("a", 64<<10) + "\r\n\r\n", 431},
		"no HTTP":       {"hello\r\n\r\n", 400},
		"huge JSON":     {formatRequest("POST", "/v2/images", memberToken, "Content-Type: application/json", "Content-Length: 100000000") + "{", 413},
		"bad length":    {formatRequest("POST", "/v2/images", memberToken, "Content-Type: application/json", "Content-Length: -5"), 400},
		"a long token":  {"GET /v2/images HTTP/1.1\r\nHost: x\r\nX-Auth-Token: " + strings.Repeat("t", 20<<10) + "\r\n\r\n", 401},
		"NUL in a path": {formatRequest("GET", "/v2/images/%00", memberToken), 404},
		"path tricks":   {formatRequest("GET", "/v2/images/../../etc/passwd", memberToken), 404},
	} {
		t.Run(name, func(t *testing.T) {
			_, r := n.sendRaw(c.text)
			if got := readResponse(t, r); got.code != c.want {
				t.Errorf("%d %.200s", got.code, got.body)
			}
		})
	}
	// A chunked JSON body without an end must also be refused.
	c, r := n.sendRaw(formatRequest("POST", "/v2/images", memberToken, "Content-Type: application/json", "Transfer-Encoding: chunked"))
	go func() {
		piece := "10000\r\n" + strings.Repeat("a", 0x10000) + "\r\n"
		for range 40 {
			if _, err := io.WriteString(c, piece); err != nil {
				return
			}
		}
	}()
	if got := readResponse(t, r); got.code != 413 {
		t.Errorf("endless: %d", got.code)
	}
	if r := n.get(memberToken, "/v2/images"); r.code != 200 {
		t.Errorf("afterwards: %d", r.code)
	}
}

func TestPipelinedRequestsAreAnsweredInOrder(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("hello"))
	var text strings.Builder
	for range 10 {
		text.WriteString(formatRequest("GET", "/v2/images/"+id+"/file", memberToken))
		text.WriteString(formatRequest("GET", "/v2/images/nope", otherToken))
	}
	_, r := n.sendRaw(text.String())
	for range 10 {
		if got := readResponse(t, r); string(got.body) != "hello" {
			t.Errorf("%d %s", got.code, got.body)
		}
		if got := readResponse(t, r); got.code != 404 {
			t.Errorf("%d", got.code)
		}
	}
}

func TestDownloadToStalledClientTimesOut(t *testing.T) {
	log := &testkit.Log{}
	n := newNode(t, func(c *Config) {
		c.StallTimeout, c.Log = 300*time.Millisecond, slog.New(slog.NewTextHandler(log, nil))
	})
	id := n.newImage(memberToken, "")
	n.store.Replace(id, backendtest.MakeData(16<<20)) // an upload could reach the timeout too
	testkit.Must(t, n.setLocation(id, "mem://m/"+id, 16<<20))
	resp := n.beginDownload(memberToken, id)
	log.WaitFor(t, "method=GET")
	if _, err := io.Copy(io.Discard, resp.Body); err == nil {
		t.Error("the body ended cleanly")
	}
}

// While the server waits for the origin, only a regular check detects that the client has
// disconnected.
func TestDownloadEndsWhenClientDisconnectsDuringFetch(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(500_000)
	id := n.newImage(memberToken, "")
	n.store.Replace("direct", data)
	testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
	release := n.origin.block()
	defer release()
	before := runtime.NumGoroutine()
	for _, cut := range []func(*net.TCPConn){
		func(c *net.TCPConn) { c.Close() },
		func(c *net.TCPConn) { c.SetLinger(0); c.Close() },
	} {
		c, _ := n.sendRaw(formatRequest("GET", "/v2/images/"+id+"/file", memberToken))
		time.Sleep(50 * time.Millisecond)
		cut(c.(*net.TCPConn))
	}
	testkit.WaitUntil(t, "the goroutines of disconnected clients end", func() bool { return runtime.NumGoroutine() <= before+8 })
}

// A response that can't be completed correctly must not end cleanly.
func TestDownloadIsCutWhenOriginDataChanged(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(500_000)
	id := n.newImage(memberToken, "")
	n.store.Replace("direct", data)
	testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
	resp := n.startDownload("/v2/images/" + id + "/file")
	defer resp.Body.Close()
	if resp.StatusCode != 200 {
		t.Fatal(resp.Status)
	}
	got, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	if !bytes.Equal(got, data) {
		t.Error("the data is wrong")
	}
	n.store.Replace("second", data)
	second := n.newImage(memberToken, "")
	testkit.Must(t, n.setLocation(second, "mem://m/second", int64(len(data))))
	if r := n.get(memberToken, "/v2/images/"+second+"/file", "Range", "bytes=0-9"); r.code != 206 {
		t.Fatal(r.code)
	}
	n.store.Replace("second", bytes.Repeat([]byte("evil"), 125_000)) // the same size, but other data
	resp = n.startDownload("/v2/images/" + second + "/file")
	defer resp.Body.Close()
	got, err = io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode == 200 {
		t.Errorf("ended cleanly with %d bytes", len(got))
	}
	if bytes.Contains(got, []byte("evilevil")) {
		t.Error("the body contains data of two versions")
	}
}

func (n *node) startDownload(path string) *http.Response {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), "GET", "http://"+n.addr+path, nil)
	testkit.Must(n.t, err)
	r.Header.Set("X-Auth-Token", memberToken)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(n.t, err)
	return resp
}

// A node can be stopped before its goroutines accept the first connection.
func TestServeEndsAfterDrain(t *testing.T) {
	var c Config
	newNode(t, func(of *Config) { c = *of })
	s, err := New(c)
	testkit.Must(t, err)
	testkit.Must(t, s.Drain(t.Context()))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	testkit.Must(t, s.Serve(ln))
}

func TestDrainWaitsForDownloadsUntilDeadline(t *testing.T) {
	for name, grace := range map[string]time.Duration{"finish": testkit.WaitLimit, "cut": 50 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, nil)
			data := backendtest.MakeData(500_000)
			id := n.newImage(memberToken, "")
			n.store.Replace("direct", data)
			testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
			release := n.origin.block()
			c, r := n.sendRaw(formatRequest("GET", "/v2/images/"+id+"/file", memberToken))
			defer c.Close()
			testkit.WaitUntil(t, "the download begins", func() bool { return n.origin.blockedReads.Load() > 0 })
			ctx, cancel := context.WithTimeout(t.Context(), grace)
			defer cancel()
			drained := make(chan error, 1)
			go func() { drained <- n.server.Drain(ctx) }()
			if name == "finish" {
				testkit.WaitUntil(t, "new connections are refused", func() bool {
					c, err := net.Dial("tcp", n.addr)
					if err == nil {
						c.Close()
					}
					return err != nil
				})
				release()
				if got := readResponse(t, r); !bytes.Equal(got.body, data) {
					t.Errorf("%d, %d bytes", got.code, len(got.body))
				}
				testkit.Must(t, <-drained)
				return
			}
			if err := <-drained; err == nil {
				t.Error("nothing was cut")
			}
			if _, err := io.ReadAll(r); err == nil {
				t.Log("the connection ended before the header")
			}
			release()
		})
	}
}
