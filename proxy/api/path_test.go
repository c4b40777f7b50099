package api

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/api/jsonpatch"
)

// pathRecorder records the paths that the authenticator gets.
type pathRecorder struct {
	tokenAuth
	mu    sync.Mutex
	paths []string
}

func (p *pathRecorder) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	p.mu.Lock()
	p.paths = append(p.paths, r.Path)
	p.mu.Unlock()
	return p.tokenAuth.Authenticate(ctx, r)
}

// An endpoint in the catalog may end with a slash, and clients append "/v2/...". All routes
// and the authenticator must get the path without repeated slashes.
func TestRepeatedSlashesCountAsOne(t *testing.T) {
	auth := &pathRecorder{}
	n := newNode(t, func(c *Config) { c.Auth = auth })
	for _, form := range []string{"/%s", "//%s", "///%s", "/%s?x=http://a//b", "//%s?x=http://a//b"} {
		at := func(path string) string { return fmt.Sprintf(form, path) }
		r := n.request(memberToken, "POST", at("v2//images"), `{"disk_format": "raw", "container_format": "bare"}`)
		if r.code != 201 {
			t.Fatalf("%s: create: %d %s", form, r.code, r.body)
		}
		id := r.decodeJSON(t)["id"].(string)
		auth.paths = nil
		for _, c := range []struct {
			method, path, body, kind string
			want                     int
		}{
			{"GET", "v2/images", "", "", 200},
			{"GET", "v2.9//images", "", "", 200},
			{"GET", "v2/images/" + id, "", "", 200},
			{"PATCH", "v2/images/" + id, "[]", jsonpatch.MediaTypeV21, 200},
			{"PUT", "v2/images//" + id + "/file", "data", "application/octet-stream", 204},
			{"GET", "v2/images/" + id + "//file", "", "", 200},
			{"PUT", "v2/images/" + id + "/tags//t", "", "", 204},
			{"GET", "v2/images//", "", "", 404},
			{"DELETE", "v2//images/" + id, "", "", 204},
		} {
			if r := n.request(memberToken, c.method, at(c.path), c.body, "Content-Type", c.kind); r.code != c.want {
				t.Errorf("%s %s: %d, want %d: %s", c.method, at(c.path), r.code, c.want, r.body)
			}
		}
		for _, p := range auth.paths {
			if !strings.HasPrefix(p, "/v2/images") || strings.Contains(p, "//") {
				t.Errorf("%s: the authenticator got the path %s", form, p)
			}
		}
	}
	for path, want := range map[string]int{"//": 300, "//versions": 200, "//v2": 302, "//v2/": 404, "//v3/images": 300, "//healthcheck": 200, "//v2/nothing": 404} {
		if r := n.get(memberToken, path); r.code != want {
			t.Errorf("%s: %d, want %d", path, r.code, want)
		}
	}
}

// An escaped slash is part of a name and not a separator.
func TestEscapedSlashesAreData(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	if r := n.request(memberToken, "PUT", "/v2/images/"+id+"/tags/a%2F%2Fb", ""); r.code != 204 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	if tags := fmt.Sprint(n.get(memberToken, "/v2/images/"+id).decodeJSON(t)["tags"]); tags != "[a//b]" {
		t.Errorf("tags %s", tags)
	}
}

// The Expect header works for paths with repeated slashes too.
func TestExpectContinueUsesNormalizedPath(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("x"))
	conn, err := net.Dial("tcp", n.addr)
	testkit.Must(t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "PUT //v2.9//images/%s//file HTTP/1.1\r\nHost: x\r\nX-Auth-Token: %s\r\nContent-Type: application/octet-stream\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n", id, memberToken)
	testkit.Must(t, conn.SetReadDeadline(time.Now().Add(testkit.WaitLimit)))
	line := make([]byte, len("HTTP/1.1 409"))
	if _, err := io.ReadFull(conn, line); err != nil || string(line) != "HTTP/1.1 409" {
		t.Errorf("%q %v", line, err)
	}
}
