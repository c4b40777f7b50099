package proxy

import (
	"errors"
	"io"
	"testing"

	"glimpse/bench/testkit"
)

// A client that is sending an image must also see the 503. Connections below the limit
// continue to work.
func TestConnectionsBeyondLimitGet503(t *testing.T) {
	n := newNode(t, func(c *Config) { c.MaxConnections = 2 })
	id := n.newImage(memberToken, "") // over a connection that the client keeps open
	second, r := n.sendRaw(formatRequest("GET", "/v2/images", memberToken))
	if a := readResponse(t, r); a.code != 200 {
		t.Fatal(a.code)
	}
	for path, code := range map[string]int{"/v2/images/" + id + "/file": 502, "/v2/nothing": 503} {
		if a := n.sendBeforeReading("PUT", path, memberToken, "application/octet-stream", 1<<20, false); a.code != code || a.header.Get("Retry-After") == "" {
			t.Errorf("%s: %d %s", path, a.code, a.body)
		}
	}
	if a := n.get(memberToken, "/v2/images/"+id); a.code != 200 {
		t.Errorf("an older connection: %d", a.code)
	}
	second.Close()
	testkit.WaitUntil(t, "there is room again", func() bool {
		c, r := n.sendRaw(formatRequest("GET", "/v2/images", memberToken, "Connection: close"))
		defer c.Close()
		return readResponse(t, r).code == 200
	})
}

// A node that stops does not wait for a client that has only connected. Connections with requests
// are not affected.
func TestUnusedConnectionsAreClosed(t *testing.T) {
	n := newNode(t, nil)
	used, r := n.sendRaw(formatRequest("GET", "/v2/images", memberToken))
	defer used.Close()
	if a := readResponse(t, r); a.code != 200 {
		t.Fatal(a.code)
	}
	unused, _ := n.sendRaw("")
	defer unused.Close()
	limiter := n.server.connections
	testkit.WaitUntil(t, "the server has accepted the connection", func() bool {
		limiter.mu.Lock()
		defer limiter.mu.Unlock()
		return len(limiter.unused) == 1
	})
	limiter.closeUnused()
	if _, err := unused.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the unused connection: %v", err)
	}
	if _, err := used.Write([]byte(formatRequest("GET", "/v2/images", memberToken))); err != nil {
		t.Fatal(err)
	}
	if a := readResponse(t, r); a.code != 200 {
		t.Errorf("the other connection: %d", a.code)
	}
}
