package proxy

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/pause"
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
		testkit.Simulate(t, func(t *testing.T) {
			server, client := net.Pipe()
			w := newConnWriter(server, &pipePool{}, newTestTransfers(0), "p")
			defer w.progress.stop()
			w.pacer = &pacer{ctx: t.Context(), rate: &pause.Rate{}}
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
			if busy := w.pacer.addWaits(deliveryMeter(server))().Busy; busy != took {
				t.Errorf("%s: compression sees %v of %v", way, busy, took)
			}
		})
	}
}

func TestOnlyForwardedImageDataWaitsForSendRate(t *testing.T) {
	var limit pause.Rate
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		size, _ := strconv.Atoi(r.Header.Get("X-Size"))
		w.Header().Set("Content-Type", r.Header.Get("Accept"))
		w.Write(make([]byte, size))
	}, func(c *Config) { c.SendRate = &limit })
	for _, size := range []string{"1000", "100000"} {
		limit.SetLimit(1)
		testkit.Must(t, limit.Wait(t.Context(), 1<<20))
		send(t, n, "GET", "/v2/tasks", nil, "X-Size", size, "Accept", "application/json")
		time.AfterFunc(50*time.Millisecond, func() { limit.SetLimit(0) })
		_, body := send(t, n, "GET", "/v2/images/name/file", nil, "X-Size", size, "Accept", "application/octet-stream")
		if limit.Limit() != 0 || strconv.Itoa(len(body)) != size {
			t.Errorf("%d of %s bytes have arrived, with the limit %d", len(body), size, limit.Limit())
		}
	}
}
