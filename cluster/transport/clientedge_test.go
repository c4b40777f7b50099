package transport_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// cancellingConn cancels a call just before a timeout is set.
type cancellingConn struct {
	net.Conn
	cancel func()
}

func (c cancellingConn) SetDeadline(at time.Time) error {
	if at.After(time.Now()) {
		c.cancel()
		synctest.Wait()
	}
	return c.Conn.SetDeadline(at)
}

func TestCancelledOpenConnDoesNotWaitForSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		conn, silent := net.Pipe()
		defer silent.Close()
		p := newClient(t, transport.ClientConfig{Dial: func(context.Context, string, string) (net.Conn, error) {
			return cancellingConn{conn, cancel}, nil
		}})
		begin := time.Now()
		_, err := p.OpenConn(ctx, placement.Node{ID: "x", Peer: "127.0.0.1:1"}, transport.PathLink, transport.Message{})
		if took := time.Since(begin); err == nil || ctx.Err() == nil || took > 0 {
			t.Errorf("the call ended after %v: %v", took, err)
		}
	})
}
