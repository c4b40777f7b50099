package api

import (
	"bufio"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/registry/image"
)

// stuckAuth makes the requests with the header Test-Wait wait until release is closed. They then get the result err.
type stuckAuth struct {
	tokenAuth
	waiting, release chan struct{}
	err              error
	once             *sync.Once
}

func (a stuckAuth) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	for name := range r.Headers {
		if name == "Test-Wait" {
			a.once.Do(func() { close(a.waiting) })
			<-a.release
			if a.err != nil {
				return identity.Identity{}, a.err
			}
		}
	}
	return a.tokenAuth.Authenticate(ctx, r)
}

// onePeer connects a server with another one, until that one is gone.
type onePeer struct{ other atomic.Pointer[Server] }

func (*onePeer) Others() []string { return []string{"other"} }

func (p *onePeer) Ask(ctx context.Context, _ string, question []byte) ([]byte, error) {
	if s := p.other.Load(); s != nil {
		return s.Answer(ctx, question)
	}
	return nil, image.Errorf(image.Unavailable, "The node is gone.")
}

// putChunked sends a whole upload without a size.
func (n *node) putChunked(token, id, part, request, body string, headers ...string) *bufio.Reader {
	headers = append(headers, "Content-Type: application/octet-stream", "Transfer-Encoding: chunked", requestIDHeader+": "+request)
	head := formatRequest("PUT", "/v2/images/"+id+"/"+part, token, headers...)
	_, r := n.sendRaw(head + fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body))
	return r
}

// The first request of an upload waits in an outage. Its repetition has only the rest of the file, and does not wait.
func TestRepetitionDoesNotOvertakeItsUpload(t *testing.T) {
	outage := image.Errorf(image.Unavailable, "Keystone does not answer.")
	for name, c := range map[string]struct {
		otherNode bool
		firstEnds error // before the repetition arrives; the first node is gone then
	}{
		"same node": {}, "other node": {otherNode: true},
		"same node after 502": {firstEnds: outage}, "other node after 502": {otherNode: true, firstEnds: outage},
	} {
		for _, part := range []string{"file", "stage"} {
			t.Run(name+"/"+part, func(t *testing.T) {
				auth := stuckAuth{waiting: make(chan struct{}), release: make(chan struct{}), err: c.firstEnds, once: new(sync.Once)}
				release := sync.OnceFunc(func() { close(auth.release) })
				defer release()
				var toFirst, toSecond onePeer
				first := newNode(t, func(c *Config) { c.Auth, c.Peers = auth, &toSecond })
				second := first
				if c.otherNode {
					second = newNode(t, func(c *Config) {
						c.Downloader, c.Uploader, c.Stores = first.ops.Downloader, first.ops.Uploader, first.stores
						c.Locations, c.Deleter, c.Quotas = first.ops.Locations, first.ops.Deleter, first.quotas
						c.Images, c.Import, c.Peers = first.registry, first.server.cfg.Import, &toFirst
					})
					toFirst.other.Store(first.server)
					toSecond.other.Store(second.server)
				}
				id := first.newImage(memberToken, "")
				if c.firstEnds != nil {
					first.server.cfg.StallTimeout = 500 * time.Millisecond
				}
				whole := first.putChunked(memberToken, id, part, "req-1", "the whole file", "Test-Wait: yes")
				<-auth.waiting
				if c.firstEnds != nil {
					release()
					if r := readResponse(t, whole); r.code != 502 {
						t.Fatalf("the first request: %d %s", r.code, r.body)
					}
					toFirst.other.Store(nil)
				}
				for range 2 {
					if r := readResponse(t, second.putChunked(memberToken, id, part, "req-1", "file")); r.code != 409 {
						t.Errorf("the repetition: %d %s", r.code, r.body)
					}
				}
				if release(); c.firstEnds != nil {
					whole = second.putChunked(memberToken, id, part, "req-2", "the whole file")
				}
				if r := readResponse(t, whole); r.code != 204 {
					t.Errorf("the whole file: %d %s", r.code, r.body)
				}
			})
		}
	}
}

func TestRefusedUploadCanBeCorrected(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	for _, c := range []struct {
		token string
		want  int
	}{{"invalid", 401}, {memberToken, 204}} {
		if r := readResponse(t, n.putChunked(c.token, id, "file", "req-1", "the whole file")); r.code != c.want {
			t.Errorf("%s: %d %s", c.token, r.code, r.body)
		}
	}
}
