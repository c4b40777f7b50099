package dbtest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// DatabaseProxy stands in front of a server. Like ProxySQL, it keeps the connections of its clients while
// the server is away, and answers their statements with an error.
type DatabaseProxy struct {
	net.Listener
	server string
	Away   atomic.Uint32 // number of the error; 0: the server is there
	Delay  atomic.Int64  // nanoseconds before each packet of a client
	work   sync.WaitGroup
}

// NewDatabaseProxy returns a proxy and the URL of the database behind it.
func NewDatabaseProxy(t *testing.T, dsn string) (*DatabaseProxy, string) {
	t.Helper()
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &DatabaseProxy{Listener: ln, server: u.Host}
	p.work.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			p.work.Go(func() { p.serve(c) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		p.work.Wait()
	})
	u.Host, u.RawQuery = ln.Addr().String(), "ssl_mode=DISABLED" // the proxy reads the packets
	return p, u.String()
}

// serve forwards statements until the first one that finds the server away. The connection never gets a
// server again.
func (p *DatabaseProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(context.Background(), "tcp", p.server)
	if err != nil {
		return
	}
	defer server.Close()
	var lost atomic.Uint32
	p.work.Go(func() {
		_, _ = io.Copy(client, server)
		if lost.Load() == 0 {
			_ = client.Close()
		}
	})
	for {
		packet := make([]byte, 4)
		if _, err := io.ReadFull(client, packet); err != nil {
			return
		}
		size := binary.LittleEndian.Uint32(packet) & 0xffffff
		packet = append(packet, make([]byte, size)...)
		if _, err := io.ReadFull(client, packet[4:]); err != nil {
			return
		}
		time.Sleep(time.Duration(p.Delay.Load()))
		statement := packet[3] == 0 && packet[4] != 1 // the login has later numbers; 1 ends the connection
		if number := p.Away.Load(); statement && number > 0 && lost.CompareAndSwap(0, number) {
			_ = server.Close()
		}
		if lost.Load() == 0 {
			if _, err := server.Write(packet); err != nil {
				return
			}
			continue
		}
		text := append(binary.LittleEndian.AppendUint16([]byte{0xff}, uint16(lost.Load())), "#HY000no server"...)
		if _, err := client.Write(append([]byte{byte(len(text)), 0, 0, 1}, text...)); err != nil {
			return
		}
	}
}
