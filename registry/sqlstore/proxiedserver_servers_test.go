//go:build servers

package sqlstore

import (
	"context"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// databaseProxy stands in front of a server. Like ProxySQL, it keeps the connections of its clients while
// the server is away, and answers their statements with an error.
type databaseProxy struct {
	net.Listener
	server string
	away   atomic.Uint32 // number of the error; 0: the server is there
	work   sync.WaitGroup
}

// newDatabaseProxy returns a proxy and the URL of the database behind it.
func newDatabaseProxy(t *testing.T, dsn string) (*databaseProxy, string) {
	t.Helper()
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &databaseProxy{Listener: ln, server: u.Host}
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
func (p *databaseProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.server)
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
		statement := packet[3] == 0 && packet[4] != 1 // the login has later numbers; 1 ends the connection
		if number := p.away.Load(); statement && number > 0 && lost.CompareAndSwap(0, number) {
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

// A proxy keeps the node's connections while the database has no server. Nodes must treat the errors of
// the proxy like a server that does not answer.
func TestOutageBehindProxy(t *testing.T) {
	proxy, dsn := newDatabaseProxy(t, testenv.MariaDB(t))
	db := openSyncedDB(t, Config{URL: dsn})
	m, err := db.Create(t.Context(), image.Image{ID: "i", Status: image.Queued, Visibility: image.Shared})
	testkit.Must(t, err)
	if m, err = db.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Active; return nil }); err != nil {
		t.Fatal(err)
	}
	records := registry.NewRecordCache(db, registry.RecordCacheConfig{OutageGrace: time.Hour})
	defer records.Close()
	if _, err := records.Get(t.Context(), m.ID); err != nil {
		t.Fatal(err)
	}
	for _, number := range []uint32{2013, 9001, 9002} {
		proxy.away.Store(number)
		if _, err := records.Get(t.Context(), m.ID); err != nil {
			t.Errorf("%d: a known record: %v", number, err)
		}
		tries := 0
		ctx, cancel := context.WithCancel(t.Context())
		err := registry.OutlastOutage(ctx, func() error {
			_, err := db.Update(t.Context(), m.ID, func(m *image.Image) error { m.MinDisk++; return nil })
			var outage *registry.DatabaseOutage
			if tries++; tries == 1 && !errors.As(err, &outage) {
				t.Errorf("%d: a write: %v", number, err)
			}
			proxy.away.Store(0)
			if tries == 2 {
				cancel() // no third try
			}
			return err
		})
		cancel()
		if err != nil {
			t.Errorf("%d: after %d tries: %v", number, tries, err)
		}
	}
}

// Behind a proxy, the other connections of the pool lead to the same failed server.
func TestOutageClosesIdleConnections(t *testing.T) {
	db := openDB(t, Config{URL: testenv.MariaDB(t)})
	db.monitor.stop() // a probe would use the connection
	<-db.monitor.done
	testkit.Must(t, db.Ping(t.Context()))
	before := db.pool.Stats().Idle
	err := db.wrap(t.Context(), "get", driver.ErrBadConn)
	if after := db.pool.Stats().Idle; before == 0 || after != 0 {
		t.Errorf("%d idle connections before the error, and %d after it: %v", before, after, err)
	}
}
