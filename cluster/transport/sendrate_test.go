package transport_test

import (
	"bytes"
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/registry/base/pause"
)

// idleListener accepts nothing. Connections in memory reach the server through ServeConn.
type idleListener struct {
	ctx  context.Context
	stop context.CancelFunc
}

func (l *idleListener) Accept() (net.Conn, error) {
	<-l.ctx.Done()
	return nil, net.ErrClosed
}

func (l *idleListener) Close() error {
	l.stop()
	return nil
}

func (*idleListener) Addr() net.Addr { return &net.UnixAddr{} }

// Each turn takes longer than all timeouts of both sides.
func TestSendRateIsNoStall(t *testing.T) {
	const size, rate = 100_000, 100
	var data []byte
	for range size / 1000 {
		data = append(append(data, testkit.DataBytes(t, 500)...), make([]byte, 500)...)
	}
	for coding, wireBytes := range map[string]float64{"plain": size, "s2": size / 2, "zstd": size / 2} {
		synctest.Test(t, func(t *testing.T) {
			var limit pause.Rate
			limit.SetLimit(rate)
			object := newTestObject(testGeometry, size)
			object.data = data
			s := transport.NewServer(transport.ServerConfig{
				Node: serverID, Geometry: testGeometry, SendRate: &limit,
				Local: &fakeCache{open: object.open, drop: func(context.Context, string, bool) error { return nil }},
			})
			ctx, stop := context.WithCancel(t.Context())
			go s.Serve(&idleListener{ctx, stop})
			defer s.Shutdown(ctx)
			client := newClient(t, transport.ClientConfig{
				StallTimeout: time.Second, OverWAN: coding == "zstd", Compress: func(placement.Node) bool { return coding != "plain" },
				Dial: func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					s.ServeConn(far)
					return near, nil
				},
			})
			at, began := placement.Node{ID: serverID, Peer: "127.0.0.1:1"}, time.Now()
			st, err := client.OpenRange(ctx, at, newRangeRequest(), 0, size)
			testkit.Must(t, err)
			defer st.Close()
			var got []byte
			for len(got) < size {
				p, err := st.Next()
				testkit.Must(t, err)
				got = append(got, p.Data...)
			}
			took := time.Since(began)
			if share := took.Seconds() * rate / wireBytes; share < 0.9 || share > 1.3 || !bytes.Equal(got, data) {
				t.Errorf("%s: %.2f of the expected time; correct bytes: %v", coding, share, bytes.Equal(got, data))
			}
			if err := client.Drop(ctx, at, testkit.ID(t), false); err != nil || time.Since(began) != took {
				t.Errorf("a call takes %v: %v", time.Since(began)-took, err)
			}
		})
	}
}
