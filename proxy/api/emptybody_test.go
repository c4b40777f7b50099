package api

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/valyala/fasthttp"
)

const chunkedHeader = "Transfer-Encoding: chunked"

// All requests use one connection.
func TestEmptyChunkedBodyIsNoBody(t *testing.T) {
	n := newNode(t, nil)
	path := "/v2/images/" + n.newActiveImage(memberToken, "", []byte("data"))
	conn, responses := n.sendRaw("")
	for _, c := range []struct {
		method, path string
		want         int
	}{
		{"GET", "/v2/schemas/image", 200},
		{"GET", path + "/file", 200},
		{"PUT", path + "/tags/a", 204},
		{"POST", path + "/actions/deactivate", 204},
		{"DELETE", path, 204},
		{"GET", path, 404},
		{"GET", "/v2/images", 200},
	} {
		_, err := io.WriteString(conn, formatRequest(c.method, c.path, memberToken, chunkedHeader)+"0\r\n\r\n")
		testkit.Must(t, err)
		if got := readResponse(t, responses); got.code != c.want {
			t.Fatalf("%+v: %d %s", c, got.code, got.body)
		}
	}
}

func TestOtherChunkedBodiesAreRefused(t *testing.T) {
	n := newNode(t, nil)
	path := "/v2/images/" + n.newImage(memberToken, "")
	for _, body := range []string{"1\r\nx\r\n0\r\n\r\n", "1\r\n", "0\r\n", "x\r\n", ""} {
		conn, responses := n.sendRaw(formatRequest("DELETE", path, memberToken, chunkedHeader) + body)
		testkit.Must(t, conn.(*net.TCPConn).CloseWrite())
		if got := readResponse(t, responses); got.code != 400 {
			t.Errorf("%q: %d", body, got.code)
		}
	}
}

func TestWaitForFirstChunkEnds(t *testing.T) {
	n := newNode(t, func(c *Config) { c.IdleTimeout = 1 })
	_, responses := n.sendRaw(formatRequest("GET", "/v2/schemas/image", memberToken, chunkedHeader))
	if got := readResponse(t, responses); got.code != 400 {
		t.Error(got.code)
	}
}

func TestTrailersOfEmptyBodyAreNoHeaders(t *testing.T) {
	var c fasthttp.RequestCtx
	text := formatRequest("GET", "/", "t", chunkedHeader) + "0\r\nX-Roles: admin\r\n\r\n"
	in := bufio.NewReader(strings.NewReader(text))
	testkit.Must(t, c.Request.Header.Read(in))
	testkit.Must(t, c.Request.ContinueReadBodyStream(in, 1))
	if r := (request{http: &c}); hasBody(&c) || r.headerValues("X-Roles") != nil || r.header("X-Auth-Token") != "t" {
		t.Errorf("roles %q, header %s", r.headerValues("X-Roles"), &c.Request.Header)
	}
}

func TestChunkedBodyIsForwardedWithoutTrailers(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Write(append(body, r.Header.Get("X-Roles")...))
	})
	for body, want := range map[string]string{"0\r\nX-Roles: admin\r\n\r\n": "", "2\r\nab\r\n0\r\n\r\n": "ab"} {
		_, responses := n.sendRaw(formatRequest("GET", "/v2/tasks", memberToken, chunkedHeader) + body)
		if got := readResponse(t, responses); got.code != 200 || string(got.body) != want {
			t.Errorf("%q: %d %s", body, got.code, got.body)
		}
	}
}
