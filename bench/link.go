package main

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// link is a proxy with the rate and the delay of a network. Unlike a throttle, it has no burst: data
// that follows a pause takes its time too.
type link struct {
	*tcpProxy
	sent, received atomic.Int64 // bytes to and from the server
}

// linkPacket is the amount of data that a link forwards at once.
const linkPacket = 16 << 10

// shortQueue is the receive buffer of a link that is slower than 100 Mbit/s. The kernel's own buffer would acknowledge
// several MiB at once, which no real link does. Senders that measure their link would then misjudge it.
const shortQueue = 64 << 10

// link starts a link to a server. The rate in bytes per second and the delay apply to each direction.
func (l *workload) link(server string, rate float64, delay time.Duration) *link {
	k := &link{}
	var toServer, toClient line
	k.tcpProxy = l.startProxy("127.0.0.1:0",
		func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", server) },
		func(_ context.Context, to, from net.Conn, fromServer bool) error {
			on, count := &toServer, &k.sent
			if fromServer {
				on, count = &toClient, &k.received
			}
			isSlow := rate < 100e6/8
			if isSlow {
				if err := from.(*net.TCPConn).SetReadBuffer(shortQueue); err != nil {
					return err
				}
			}
			forwardPackets(to, from, linkPacket, func(n int) time.Time {
				count.Add(int64(n))
				sent := on.send(n, rate)
				if isSlow {
					sleepUntil(sent.Add(-10 * time.Millisecond)) // the lead keeps the line busy
				}
				return sent.Add(delay)
			})
			return nil
		})
	return k
}

// line is one direction of a link. All connections share it.
type line struct {
	mu     sync.Mutex
	freeAt time.Time
}

// send returns the time at which the last of n bytes leaves the line.
func (l *line) send(n int, rate float64) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.freeAt.Before(now) {
		l.freeAt = now
	}
	l.freeAt = l.freeAt.Add(time.Duration(float64(n) / rate * float64(time.Second)))
	return l.freeAt
}

// sleepUntil is precise to a tenth of a millisecond. time.Sleep can be a whole millisecond late, which is
// longer than the delay of a network.
func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		wait := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&wait, nil) // a signal can end it early
	}
}

type packet struct {
	b  []byte
	at time.Time
}

// forwardPackets copies data until one side closes the connection. arrival returns the time at which a
// packet with n bytes arrives.
func forwardPackets(to, from net.Conn, packetSize int, arrival func(n int) time.Time) {
	queue := make(chan packet, 64)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer close(queue)
	writer.Go(func() {
		for p := range queue {
			sleepUntil(p.at)
			if _, err := to.Write(p.b); err != nil {
				from.Close() // ends the loop below
			}
		}
	})
	for {
		b := make([]byte, packetSize)
		n, err := from.Read(b)
		if n > 0 {
			queue <- packet{b[:n], arrival(n)}
		}
		if err != nil {
			return
		}
	}
}
