package delivery

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// heldCounter counts the bytes that reach TLS while a batch collects its records.
type heldCounter struct {
	io.Writer
	socket *conn
	held   int
}

func (c *heldCounter) Write(p []byte) (int, error) {
	isHeld, _ := c.socket.held.hold(nil)
	if isHeld {
		c.held += len(p)
	}
	return c.Writer.Write(p)
}

func TestBodyInBatchesReachesClientThatPauses(t *testing.T) {
	data := testkit.DataBytes(t, 24<<20+5)
	accepted, held := make(chan *tls.Conn, 1), make(chan int, 1)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		c := <-accepted
		counter := &heldCounter{Writer: w, socket: c.NetConn().(*conn)}
		body := InBatches(c, counter)
		for _, part := range [][]byte{data[:7], data[7 : 9<<20], data[9<<20:]} {
			n, err := body.Write(part)
			if err != nil || n != len(part) {
				t.Errorf("%d of %d bytes are written: %v", n, len(part), err)
			}
		}
		held <- counter.held
	}))
	s.Listener = New(Config{}).Track(s.Listener, true)
	s.Config.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			accepted <- c.(*tls.Conn)
		}
	}
	s.StartTLS()
	defer s.Close()

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
	testkit.Must(t, err)
	resp, err := s.Client().Do(request)
	testkit.Must(t, err)
	defer resp.Body.Close()
	time.Sleep(100 * time.Millisecond) // a full socket needs the other way
	got, err := io.ReadAll(resp.Body)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("the client has got other bytes, %d of %d: %v", len(got), len(data), err)
	}
	if <-held == 0 {
		t.Error("no record was in a batch")
	}
}
