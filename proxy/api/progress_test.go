package api

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"

	"github.com/valyala/fasthttp"
)

// newNodeWithShortPauses returns a node on which a transfer counts as paused after 50 ms.
func newNodeWithShortPauses(t *testing.T, most int) *node {
	t.Helper()
	return newNode(t, func(c *Config) {
		c.HeaderTimeout, c.StallTimeout, c.PauseTimeout, c.MaxPaused = time.Minute, 50*time.Millisecond, time.Minute, most
	})
}

// The pauses are longer than the timeouts for a header and for progress.
func TestUploadContinuesAfterPauses(t *testing.T) {
	n := newNode(t, func(c *Config) { c.PauseTimeout = time.Hour })
	data := backendtest.MakeData(100_000)
	for name, c := range map[string]struct{ header, before, after string }{
		"with a length": {header: "Content-Length: 100000"},
		"chunked":       {"Transfer-Encoding: chunked", "186a0\r\n", "\r\n0\r\n\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, err := New(n.server.cfg)
				testkit.Must(t, err)
				defer s.disks.Close()
				got := make(chan []byte, 1)
				s.http.NoDefaultDate = true // the task for it never ends
				s.http.Handler = func(http *fasthttp.RequestCtx) {
					b := (&request{server: s, http: http}).openUploadBody(http.RequestBodyStream(), nil)
					defer b.Stop()
					body, err := io.ReadAll(b)
					if err != nil {
						t.Error(err)
					}
					got <- body
				}
				server, client := net.Pipe()
				defer client.Close()
				testkit.Must(t, client.SetDeadline(time.Now().Add(time.Hour)))
				go s.http.ServeConn(server)
				for _, part := range []string{formatRequest("PUT", "/", "", c.header), c.before + string(data[:1]), string(data[1:70_000]), string(data[70_000:]) + c.after} {
					_, err := io.WriteString(client, part)
					testkit.Must(t, err)
					time.Sleep(time.Minute)
				}
				if body := <-got; !bytes.Equal(body, data) {
					t.Errorf("the server received %d bytes", len(body))
				}
			})
		})
	}
}

func TestDownloadContinuesAfterAPause(t *testing.T) {
	n := newNodeWithShortPauses(t, 10)
	data := backendtest.MakeData(16 << 20)
	id := n.newActiveImage(memberToken, "", data)
	resp := n.beginDownload(memberToken, id)
	time.Sleep(300 * time.Millisecond)
	if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestOldestPausedUploadIsCutAtLimit(t *testing.T) {
	n := newNodeWithShortPauses(t, 1)
	begin := func() (id string, result func() response) {
		id = n.newImage(memberToken, "")
		c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 100000"))
		_, err := c.Write(make([]byte, 10))
		testkit.Must(t, err)
		testkit.WaitUntil(t, "the upload pauses", func() bool { return n.server.bodies.Paused() == 1 })
		return id, func() response { return readResponse(t, r) }
	}
	first, result := begin()
	_, _ = begin()
	if got := result(); got.code != 408 {
		t.Errorf("%d %s", got.code, got.body)
	}
	testkit.WaitUntil(t, "its image is queued again", func() bool { return n.imageStatus(first) == "queued" })
}
