package api

import (
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/notifications"
)

// A client that is sending an image must also see the 503. Connections below the limit
// continue to work.
func TestConnectionsBeyondLimitGet503(t *testing.T) {
	n := newNode(t, func(c *Config) { c.MaxConnections, c.quietTime = 2, time.Hour })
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

// beginDrain returns when the server accepts no more connections.
func (n *node) beginDrain() (result <-chan error) {
	drained := make(chan error, 1)
	go func() { drained <- n.server.Drain(n.t.Context()) }()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(n.t, err)
	testkit.Must(n.t, n.server.Serve(ln)) // Serve returns when Drain has begun
	return drained
}

// A node that stops does not wait for clients that have only connected, or send no further request.
func TestQuietConnectionsAreClosedAtStop(t *testing.T) {
	n := newNode(t, func(c *Config) { c.HeaderTimeout, c.IdleTimeout, c.quietTime = time.Hour, time.Hour, 1 })
	_, unused := n.sendRaw("")
	_, used := n.sendRaw(formatRequest("GET", "/v2/images", memberToken)) // its answer proves that both are accepted
	if a := readResponse(t, used); a.code != 200 {
		t.Fatal(a.code)
	}
	testkit.Must(t, <-n.beginDrain())
	for name, r := range map[string]io.Reader{"unused": unused, "used": used} {
		if rest, err := io.ReadAll(r); len(rest) > 0 || err != nil {
			t.Errorf("the %s connection: %q, %v", name, rest, err)
		}
	}
}

// The next request may be on its way when the node begins to stop.
func TestBusyClientLosesNoRequestAtStop(t *testing.T) {
	n := newNode(t, func(c *Config) { c.quietTime = time.Hour })
	request := formatRequest("GET", "/v2/images", memberToken)
	c, r := n.sendRaw(request)
	readResponse(t, r)
	testkit.WaitUntil(t, "the connection is idle", n.server.MakeRoom)
	drained := n.beginDrain()
	_, err := io.WriteString(c, request)
	testkit.Must(t, err)
	resp, err := http.ReadResponse(r, nil)
	testkit.Must(t, err)
	if resp.Body.Close(); resp.StatusCode != 200 || !resp.Close {
		t.Errorf("%s, last response of the connection: %v", resp.Status, resp.Close)
	}
	c.Close()
	testkit.Must(t, <-drained)
}

// The end of the stream would wait behind the bytes that the client does not read.
func TestClientThatPausesTooLongIsReset(t *testing.T) {
	ended := make(chan notifications.Download, 1)
	n := newNode(t, func(c *Config) {
		c.PauseTimeout, c.Observer = time.Second, channelObserver{downloads: ended}
	})
	id, data := n.newImage(memberToken, ""), testkit.Bytes(16<<20)
	n.store.Replace("large", data)
	testkit.Must(t, n.setLocation(id, "mem://m/large", int64(len(data))))
	resp := n.beginDownload(memberToken, id)
	defer resp.Body.Close()
	<-ended
	if _, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, syscall.ECONNRESET) {
		t.Error(err)
	}
}
