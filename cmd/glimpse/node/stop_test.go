package node

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// slowClient has received the header of a download, and the rest is in the buffer of the node.
type slowClient struct {
	body io.Reader
	name string
}

// startWithSlowClients returns a node with a client for each kind of connection.
func startWithSlowClients(t *testing.T, log *testkit.Log, data []byte, sets ...string) (*testNode, []slowClient) {
	t.Helper()
	cert, key := testenv.Certificate(t)
	sets = append(sets, "listen.tls.address=127.0.0.1:0", "listen.tls.cert="+cert, "listen.tls.key="+key)
	n := startNode(t, slog.New(slog.NewTextHandler(log, nil)), sets...)
	id := n.upload(string(data))
	http.DefaultClient.CloseIdleConnections()
	var clients []slowClient
	for scheme, ln := range map[string]net.Listener{"http": n.api, "https": n.tls} {
		for _, connection := range []string{"keep-alive", "close"} {
			c, err := testkit.DialWithSmallBuffer(t.Context(), ln.Addr().String())
			testkit.Must(t, err)
			t.Cleanup(func() { c.Close() })
			stream := c
			if scheme == "https" {
				stream = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
			}
			_, err = fmt.Fprintf(stream, "GET /v2/images/%s/file HTTP/1.1\r\nHost: localhost\r\nConnection: %s\r\n\r\n", id, connection)
			testkit.Must(t, err)
			resp, err := http.ReadResponse(bufio.NewReaderSize(stream, 16), nil)
			testkit.Must(t, err)
			clients = append(clients, slowClient{resp.Body, scheme + " " + connection})
		}
	}
	testkit.WaitUntil(t, "the node has written all responses", func() bool { return len(n.proxy.Transfers()) == 0 })
	return n, clients
}

// The network of a container ends with its process. So no byte may be left in the kernel when a node has stopped.
func TestStopWaitsUntilClientsHaveAllBytes(t *testing.T) {
	const warning = "have not received the end"
	data := testkit.Bytes(24 << 10)
	t.Run("clients read", func(t *testing.T) {
		t.Parallel()
		var log testkit.Log
		n, clients := startWithSlowClients(t, &log, data)
		n.drain()
		testkit.WaitUntil(t, "the node stops", func() bool { return log.Count("waiting for running transfers") > 0 })
		for _, c := range clients {
			if got, err := io.ReadAll(c.body); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s: %d bytes, %v", c.name, len(got), err)
			}
		}
		if <-n.stopped; log.Count(warning) > 0 {
			t.Error(log.String())
		}
	})
	t.Run("the grace time ends", func(t *testing.T) {
		t.Parallel()
		var log testkit.Log
		// The time is long enough for the node to close the connections that look idle.
		n, clients := startWithSlowClients(t, &log, data, "limits.shutdown_grace=1500ms")
		n.drain()
		<-n.stopped
		for _, c := range clients {
			if got, err := io.ReadAll(c.body); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%s: the node has stopped, and left %d bytes to its kernel: %v", c.name, len(got), err)
			}
		}
		if log.Count(warning) != 1 {
			t.Error(log.String())
		}
	})
}

// A Service of Kubernetes and a load balancer for TCP move only new connections to other nodes.
func TestConnectionsEndDuringShutdownDelay(t *testing.T) {
	n := startNode(t, discardLog(), "limits.shutdown_delay=1h")
	isLast := func(method, path, body string) bool {
		q, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.api.Addr().String()+path, strings.NewReader(body))
		testkit.Must(t, err)
		resp, err := http.DefaultClient.Do(q)
		testkit.Must(t, err)
		resp.Body.Close()
		return resp.Close
	}
	if isLast("GET", "/v2/images", "") {
		t.Error("a running node keeps no connection")
	}
	n.drain()
	n.waitFor("ops/readyz", 503, "draining")
	for _, q := range [][3]string{{"GET", "/v2/images"}, {"GET", "/"}, {"HEAD", "/v2/unknown"}, {"POST", "/v2/images", "{}"}} {
		if !isLast(q[0], q[1], q[2]) {
			t.Errorf("%s %s: the connection stays open", q[0], q[1])
		}
	}
}
