package clientconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/delivery"

	"golang.org/x/sys/unix"
)

// addWriters returns the function that stops the writers.
func addWriters(all *Bodies, n int) (stop func()) {
	var writers []*Writer
	for range n {
		writers = append(writers, all.NewWriter(nil, "p", nil, nil))
	}
	return func() {
		for _, w := range writers {
			w.Stop()
		}
	}
}

func TestUnsentBytesOfManyClientsFitIntoLittleMemory(t *testing.T) {
	const kernelLimit = 4 << 20
	total := 0
	for others := range int64(500) {
		total += min(unsentLimit(others), kernelLimit)
	}
	if total > 160<<20 || unsentLimit(3) < kernelLimit {
		t.Errorf("500 clients get %d MiB, and the fourth one %d bytes", total>>20, unsentLimit(3))
	}
}

func TestStoppedWritersLeaveLargeBufferToNextOne(t *testing.T) {
	server, _ := newTLSPair(t, false)
	all := NewBodies(PauseLimits{})
	limitOfNext := func() (limit int) {
		all.NewWriter(server, "p", nil, nil).Stop()
		delivery.Control(server.NetConn().(syscall.Conn), func(fd int) {
			limit, _ = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		})
		return limit
	}
	alone := limitOfNext() // the machine can have a lower limit
	stop := addWriters(all, 300)
	beside := limitOfNext()
	stop()
	if after := limitOfNext(); beside != min(alone, minUnsent) || after != alone {
		t.Errorf("the limit is %d alone, %d beside others, and %d after them", alone, beside, after)
	}
}

func TestOneOfManySlowClientsHoldsFewUnsentBytes(t *testing.T) {
	data := testkit.Bytes(10 << 20)
	for _, way := range []string{"copy", "pages", "TLS"} {
		t.Run(way, func(t *testing.T) {
			var server, client net.Conn
			server, client = newTLSPair(t, false)
			// A buffer that grows could take all data.
			testkit.Must(t, delivery.BelowTLS(client).(*net.TCPConn).SetReadBuffer(200<<10))
			if way != "TLS" {
				server, client = delivery.BelowTLS(server), delivery.BelowTLS(client)
			}
			all := NewBodies(PauseLimits{
				PauseAfter: 20 * time.Millisecond, MinRate: 1, MaxPause: time.Hour, MaxPaused: 1,
			})
			defer all.Close()
			defer addWriters(all, 300)()
			w := all.NewWriter(server, "p", nil, nil)
			defer w.Stop()
			write, result := w.Write, make(chan error, 1)
			if way == "pages" {
				write = w.SendPages
			}
			go func() { _, err := write(data); result <- err }()

			got := make([]byte, len(data))
			_, first := io.ReadFull(client, got[:4<<20]) // the kernel enlarges the buffer of a fast client
			testkit.WaitUntil(t, "the client counts as paused", w.IsPaused)
			// The kernel completes its last packet beyond the limit.
			if unsent := TCPInfo(server).Notsent_bytes; unsent > 2*minUnsent {
				t.Errorf("the socket has %d unsent bytes", unsent)
			}
			_, second := io.ReadFull(client, got[4<<20:])
			if err := errors.Join(first, second, <-result); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the client got other bytes: %v", err)
			}
		})
	}
}

func TestFinishedResponsesCountUntilTheirClientsRead(t *testing.T) {
	const clients = 8
	tracker, all := delivery.New(delivery.Config{MaxPause: time.Hour, MaxKept: clients}), NewBodies(PauseLimits{})
	defer all.Close()
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	ln := tracker.Track(plain, false)
	defer ln.Close()
	connect := func() (server, client net.Conn) {
		client, err := net.Dial("tcp", ln.Addr().String())
		testkit.Must(t, err)
		server, err = ln.Accept()
		testkit.Must(t, err)
		t.Cleanup(func() { client.Close(); delivery.Abort(server) })
		return server, client
	}
	probe, _ := connect()
	limitOfNext := func() (limit int) {
		all.NewWriter(probe, "p", nil, nil).Stop()
		delivery.Control(probe.(syscall.Conn), func(fd int) {
			limit, _ = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT)
		})
		return limit
	}
	alone := limitOfNext() // the machine can have a lower limit

	var stalled []net.Conn
	for range clients {
		server, client := connect()
		w := all.NewWriter(server, "p", nil, nil)
		w.Sent.Store(2 * minUnsent) // a machine with small buffers takes less
		for TCPInfo(server).Notsent_bytes == 0 || TCPInfo(server).Snd_wnd > 0 {
			testkit.Must(t, server.SetWriteDeadline(time.Now().Add(10*time.Millisecond)))
			_, _ = server.Write(make([]byte, minUnsent))
		}
		w.Stop()
		stalled = append(stalled, client)
	}
	if beside := limitOfNext(); beside != min(alone, unsentLimit(clients)) {
		t.Errorf("the limit is %d alone, and %d beside %d full sockets", alone, beside, clients)
	}
	buf := make([]byte, 1<<20)
	testkit.WaitUntil(t, "empty sockets no longer count", func() bool {
		for _, client := range stalled {
			testkit.Must(t, client.SetReadDeadline(time.Now().Add(time.Millisecond)))
			_, _ = client.Read(buf)
		}
		return limitOfNext() == alone
	})
}
