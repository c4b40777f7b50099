package clientconn

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

// memoryTCP lets a connection in memory take the ways for connections without TLS.
type memoryTCP struct {
	tcpConn
	conn net.Conn
}

func (c memoryTCP) ReadFrom(r io.Reader) (int64, error) { return io.Copy(c.conn, r) }

// The limit is far below the minimum rate, and each turn takes longer than a client may pause.
func TestEachWayOfSendingKeepsRate(t *testing.T) {
	data := testkit.Bytes(100_000)
	for _, way := range []string{"TLS", "pages", "file"} {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			w := newTestBodies(0).NewWriter(server, "p", nil, NewPacer(t.Context(), &pause.Rate{}))
			defer w.Stop()
			w.pacer.rate.SetLimit(1)
			if way != "TLS" {
				w.tcp = memoryTCP{conn: server}
			}
			began := time.Now()
			go func() {
				defer server.Close()
				if way == "file" {
					w.ReadFrom(io.LimitReader(bytes.NewReader(data), int64(len(data))))
				} else {
					w.SendPages(data)
				}
			}()
			got, _ := io.ReadAll(client)
			took := time.Since(began)
			if !bytes.Equal(got, data) || took.Seconds() < 95_000 || took.Seconds() > 100_000 || w.CanWriteBuffers() {
				t.Errorf("%s: %d bytes in %v; several buffers at once: %v", way, len(got), took, w.CanWriteBuffers())
			}
			if waited := w.pacer.Waited(); waited != took {
				t.Errorf("%s: the pacer reports %v of %v", way, waited, took)
			}
		})
	}
}
