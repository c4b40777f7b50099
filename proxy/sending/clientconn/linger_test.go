package clientconn

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/pause"
)

// stoppingConn stops the server just before a timeout is set.
type stoppingConn struct {
	net.Conn
	stop func()
}

func (stoppingConn) CloseWrite() error { return nil }

func (c stoppingConn) SetReadDeadline(at time.Time) error {
	if at.After(time.Now()) {
		c.stop()
		synctest.Wait()
	}
	return c.Conn.SetReadDeadline(at)
}

func TestStoppedServerDoesNotLingerForSilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := newTestSet()
		conn, silent := net.Pipe()
		defer silent.Close()
		begin := time.Now()
		set.Linger(stoppingConn{conn, set.cutRequests})
		if took := time.Since(begin); set.Context().Err() == nil || took > 0 {
			t.Errorf("Linger took %v, and the state of the server is %v", took, set.Context().Err())
		}
	})
}

// halfClosingConn lets a connection in memory linger.
type halfClosingConn struct{ net.Conn }

func (halfClosingConn) CloseWrite() error { return nil }

func TestLingeringEndsWhileClientSends(t *testing.T) {
	for others, want := range map[int64]time.Duration{maxLingering - 1: lingerTime, maxLingering: lingerShort} {
		synctest.Test(t, func(t *testing.T) {
			set := newTestSet()
			set.lingering.Add(others)
			conn, client := net.Pipe()
			stop := pause.Every(t.Context(), lingerShort/2, func(context.Context) { client.Write([]byte("x")) })
			defer stop()
			defer conn.Close()
			begin := time.Now()
			set.Linger(halfClosingConn{conn})
			if took := time.Since(begin); took != want {
				t.Errorf("beside %d other connections: %v, want %v", others, took, want)
			}
		})
	}
}
