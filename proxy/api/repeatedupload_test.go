package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// awayAuth is a Keystone that does not answer some requests.
type awayAuth struct {
	tokenAuth
	failures *atomic.Int64
}

func (a awayAuth) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	if a.failures.Add(-1) >= 0 {
		return identity.Identity{}, image.Errorf(image.Unavailable, "Keystone does not answer.")
	}
	return a.tokenAuth.Authenticate(ctx, r)
}

// After the status 503, Nova would send only the rest of its file.
func TestUploadDuringOutageIsNotRepeated(t *testing.T) {
	var failures atomic.Int64
	n := newNode(t, func(c *Config) { c.Auth = awayAuth{failures: &failures} })
	id := n.newImage(memberToken, "")
	failures.Store(3)
	if r := n.upload(memberToken, id, []byte("hello")); r.code != 204 {
		t.Errorf("an upload during a short outage: %d %s", r.code, r.body)
	}
	n.server.cfg.StallTimeout = time.Second // also limits the write of each answer
	failures.Store(1 << 40)
	for _, part := range []string{"file", "stage"} {
		if r := n.request(memberToken, "PUT", "/v2/images/"+id+"/"+part, "hello", "Content-Type", "application/octet-stream"); r.code != 502 {
			t.Errorf("%s: %d %s", part, r.code, r.body)
		}
	}
	if r := n.get(memberToken, "/v2/images/"+id); r.code != 503 {
		t.Errorf("another request: %d", r.code)
	}
}

// unmountedStore is a file store without its folder.
type unmountedStore struct{ *mem.Store }

func (unmountedStore) Create(context.Context, string, int64) (backends.Writer, error) {
	return nil, errors.Join(backends.ErrNoFolder, backends.ErrUnavailable)
}

func TestUploadToMissingFolderIsNotRepeated(t *testing.T) {
	n := newNodeWithStores(t, []origin.Store{{ID: "nfs", Type: "mem", Backend: unmountedStore{mem.New("nfs")}}}, nil)
	id := n.newImage(memberToken, "")
	for _, c := range []struct {
		agent, size string
		want        int
	}{{"python-glanceclient", "", 502}, {"python-glanceclient", "5", 503}, {"curl/8.0", "", 503}} {
		if r := n.upload(memberToken, id, []byte("hello"), "User-Agent", c.agent, imageSizeHeader, c.size, "X-Image-Meta-Store", "nfs"); r.code != c.want {
			t.Errorf("%+v: %d %s", c, r.code, r.body)
		}
	}
}

// After the status 401, keystoneauth gets a new token and sends only the rest of the file.
func TestUploadWithInvalidTokenIsNotRepeated(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	const sdk = "openstacksdk/4.0.0 keystoneauth1/5.8.0 python-requests/2.32.3 CPython/3.11.2"
	for _, c := range []struct {
		agent, size string
		want        int
	}{{sdk, "", 403}, {"python-glanceclient", "", 403}, {sdk, "5", 401}, {"curl/8.0", "", 401}} {
		if r := n.upload("invalid", id, []byte("hello"), "User-Agent", c.agent, imageSizeHeader, c.size); r.code != c.want || c.want == 401 != (r.header.Get("WWW-Authenticate") != "") {
			t.Errorf("%+v: %d %v", c, r.code, r.header)
		}
	}
	if r := n.get("invalid", "/v2/images/"+id, "User-Agent", sdk); r.code != 401 {
		t.Errorf("another request: %d", r.code)
	}
}

// A client loses its connection during an upload, and sends only the rest of the file in the next request.
func TestInterruptedUploadIsNotContinued(t *testing.T) {
	const size = 300_000
	data := backendtest.MakeData(size)
	var accepted atomic.Int64
	glance := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil && r.Method == "PUT" {
			accepted.Add(1)
		}
		w.WriteHeader(http.StatusNoContent)
	})
	for name, n := range map[string]*node{"database": newNode(t, nil), "Glance": glance} {
		for _, part := range []string{"file", "stage"} {
			t.Run(name+"/"+part, func(t *testing.T) {
				id := "11111111-1111-4111-8111-111111111111"
				if n != glance {
					id = n.newImage(memberToken, "")
				}
				put := func(request string) net.Conn {
					c, _ := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/"+part, memberToken, "Content-Type: application/octet-stream", "Transfer-Encoding: chunked", requestIDHeader+": "+request))
					return c
				}
				request, received := "req-"+part, n.server.ReceivedBytes()
				c := put(request)
				_, err := fmt.Fprintf(c, "%x\r\n%s", size, data[:size/2])
				testkit.Must(t, err)
				testkit.WaitUntil(t, "the upload has begun", func() bool { return n.server.ReceivedBytes() > received })
				c.Close()
				if n != glance {
					testkit.WaitUntil(t, "the image is queued again", func() bool { return n.imageStatus(id) == "queued" })
				}
				before := accepted.Load()
				for _, next := range []struct {
					request string
					want    int
				}{{request, 409}, {request + "-new", 204}} {
					r, err := http.NewRequestWithContext(t.Context(), "PUT", "http://"+n.addr+"/v2/images/"+id+"/"+part, io.MultiReader(bytes.NewReader(data[size/2:]))) // chunked
					testkit.Must(t, err)
					r.Header = http.Header{"X-Auth-Token": {memberToken}, "Content-Type": {"application/octet-stream"}, requestIDHeader: {next.request}}
					resp, err := http.DefaultClient.Do(r)
					testkit.Must(t, err)
					b, err := io.ReadAll(resp.Body)
					resp.Body.Close()
					if err != nil || resp.StatusCode != next.want || next.want == 409 && !strings.Contains(string(b), "only the rest") {
						t.Errorf("%s: %s %s %v", next.request, resp.Status, b, err)
					}
				}
				if n == glance && accepted.Load() != before+1 {
					t.Errorf("the Glance got %d requests", accepted.Load()-before)
				}
			})
		}
	}
}
