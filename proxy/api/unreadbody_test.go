package api

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/api/jsonpatch"
)

// Many clients read no response before they have sent their whole body. They must still
// receive the error, on all routes and with all status codes.
func TestRefusedRequestIsAnsweredBeforeClientSentItsBody(t *testing.T) {
	n := newNode(t, func(c *Config) { c.Limits.SizeCap = 1 << 20 })
	impatient := newNode(t, func(c *Config) { c.StallTimeout = 2 * time.Second }) // an upload waits this long for Keystone
	done, queued := n.newActiveImage(memberToken, "", []byte("x")), n.newImage(memberToken, "")
	const octets = "application/octet-stream"
	for name, c := range map[string]struct {
		method, path, token, kind string
		want                      int
	}{
		"unknown route":       {"PUT", "/v2/images/" + queued + "/nothing", memberToken, octets, 404},
		"unknown version":     {"PUT", "/v9/images/" + queued + "/file", memberToken, octets, 300},
		"unknown image":       {"PUT", "/v2/images/nope/file", memberToken, octets, 404},
		"wrong method":        {"POST", "/v2/images/" + queued + "/file", memberToken, octets, 405},
		"no token":            {"PUT", "/v2/images/" + queued + "/file", "", octets, 401},
		"no token, no route":  {"PUT", "/v2/images/" + queued + "/nothing", "", octets, 401},
		"Keystone is down":    {"PUT", "/v2/images/" + queued + "/file", "away", octets, 502},
		"reader":              {"PUT", "/v2/images/" + n.newImage(readerProjectToken, "") + "/file", readerToken, octets, 403},
		"has data already":    {"PUT", "/v2/images/" + done + "/file", memberToken, octets, 409},
		"too large":           {"PUT", "/v2/images/" + queued + "/file", memberToken, octets, 413},
		"wrong type":          {"PUT", "/v2/images/" + queued + "/file", memberToken, "text/plain", 415},
		"too large an object": {"POST", "/v2/images", memberToken, "application/json", 413},
		"too large a patch":   {"PATCH", "/v2/images/" + queued, memberToken, jsonpatch.MediaTypeV21, 413},
		"no body expected":    {"DELETE", "/v2/images/" + queued, memberToken, octets, 400},
		"body for a tag":      {"PUT", "/v2/images/" + queued + "/tags/t", memberToken, octets, 400},
		"public route":        {"POST", "/healthcheck", "", octets, 200},
	} {
		for _, chunked := range []bool{false, true} {
			if chunked && name == "too large" {
				continue // the server can't know the size in advance, and the store has enough space
			}
			t.Run(fmt.Sprintf("%s, chunked %v", name, chunked), func(t *testing.T) {
				t.Parallel()
				n := n
				if c.token == "away" {
					n = impatient
				}
				r := n.sendBeforeReading(c.method, c.path, c.token, c.kind, 5<<20, chunked)
				if r.code != c.want || r.code != 204 && len(r.body) == 0 {
					t.Errorf("%d %q, want %d", r.code, r.body, c.want)
				}
			})
		}
	}
}

// readerProjectToken may change images in the project of readerToken.
const readerProjectToken = "eve:p:member,reader"

// sendBeforeReading sends the whole request before it reads the response, like Python's
// http.client.
func (n *node) sendBeforeReading(method, path, token, kind string, size int, chunked bool) response {
	n.t.Helper()
	length := fmt.Sprintf("Content-Length: %d", size)
	if chunked {
		length = "Transfer-Encoding: chunked"
	}
	conn, r := n.sendRaw(formatRequest(method, path, token, "Accept: application/json", "Content-Type: "+kind, length))
	defer conn.Close()
	piece := make([]byte, 64<<10)
	for sent := 0; sent < size; sent += len(piece) {
		b := piece
		if chunked {
			b = append(append([]byte("10000\r\n"), piece...), "\r\n"...)
		}
		if _, err := conn.Write(b); err != nil {
			n.t.Fatalf("after %d bytes: %v", sent, err)
		}
	}
	if chunked {
		if _, err := io.WriteString(conn, "0\r\n\r\n"); err != nil {
			n.t.Fatal(err)
		}
	}
	return readResponse(n.t, r)
}

// The server reads a small body completely, so the client can use the connection again.
func TestConnectionStaysOpenAfterSmallRefusedBody(t *testing.T) {
	n := newNode(t, nil)
	c, r := n.sendRaw("")
	for range 3 {
		_, err := io.WriteString(c, formatRequest("PUT", "/v2/nothing", memberToken, "Content-Length: 1000")+strings.Repeat("x", 1000))
		testkit.Must(t, err)
		if got := readResponse(t, r); got.code != 404 {
			t.Fatal(got.code)
		}
	}
}

// The data after a malformed header must not prevent the response.
func TestMalformedRequestWithBodyIsAnswered(t *testing.T) {
	n := newNode(t, nil)
	for text, want := range map[string]int{
		"GET /v2/images HTTP/1.1\r\nHost: x\r\nbad header\r\nContent-Length: 5000000\r\n\r\n":                 400,
		"GET /v2/images HTTP/1.1\r\nHost: x\r\nX-Large: " + strings.Repeat("x", 2*maxHeaderSize) + "\r\n\r\n": 431,
	} {
		c, r := n.sendRaw(text)
		if _, err := c.Write(bytes.Repeat([]byte("x"), 5_000_000)); err != nil {
			t.Fatal(err)
		}
		if got := readResponse(t, r); got.code != want {
			t.Errorf("%d, want %d", got.code, want)
		}
	}
}

// A client that waits too long for "100 Continue" sends its body anyway.
func TestRefusedExpectContinueWithBodyIsAnswered(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("x"))
	c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 5000000", "Expect: 100-continue"))
	if _, err := c.Write(make([]byte, 5_000_000)); err != nil {
		t.Fatal(err)
	}
	if got := readResponse(t, r); got.code != 409 {
		t.Errorf("%d", got.code)
	}
}

// The server discards the rest of a refused body only for a limited time.
func TestRefusedBodyIsDiscardedForBoundedTime(t *testing.T) {
	n := newNode(t, nil)
	conn, err := net.Dial("tcp", n.addr)
	testkit.Must(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, formatRequest("PUT", "/v2/nothing", memberToken, "Transfer-Encoding: chunked"))
	testkit.Must(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testkit.Must(t, err)
	resp.Body.Close()
	drained := n.beginDrain() // a server that stops has the short limit
	testkit.Must(t, conn.SetWriteDeadline(time.Now().Add(testkit.WaitLimit)))
	for err == nil {
		_, err = conn.Write(make([]byte, 64<<10))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the server reads on")
	}
	testkit.Must(t, <-drained)
}
