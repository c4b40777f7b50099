package main

import (
	"context"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// storeSpeed describes a store that answers late. The rates are bytes per second.
type storeSpeed struct {
	delay time.Duration // of each request
	each  float64       // for each direction of a connection
	total float64       // for all answers together
}

const (
	unlimited   = float64(rate.Inf)
	storePacket = 128 << 10
)

func (s storeSpeed) String() string {
	return fmt.Sprintf("answers after %d ms, and moves %.0f MB/s for each request", s.delay.Milliseconds(), s.each/1e6)
}

// slowProxy gives a real server the speed of a slow store. It knows no protocol, so it serves S3, Swift and Ceph.
type slowProxy struct {
	each  float64 // as in storeSpeed
	total *rate.Limiter
	delay atomic.Int64 // a time.Duration
	sent  atomic.Int64 // bytes from the server

	mu            sync.Mutex
	sending, most int // connections whose answers wait for a limit: now, and at most
}

func newSlowProxy(s storeSpeed) *slowProxy {
	p := &slowProxy{each: s.each, total: newPace(s.total)}
	p.setDelay(s.delay)
	return p
}

// setDelay also changes the connections that are open.
func (p *slowProxy) setDelay(d time.Duration) { p.delay.Store(int64(d)) }

// newPace returns a limiter whose burst only compensates for late timers. A larger burst would favour short requests.
func newPace(perSecond float64) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(perSecond), int(min(max(storePacket, perSecond/50), math.MaxInt32)))
}

func (p *slowProxy) transfer(ctx context.Context, to, from net.Conn, fromServer bool) error {
	if !fromServer {
		var own line
		forwardPackets(to, from, storePacket, func(n int) time.Time {
			return own.send(n, p.each).Add(time.Duration(p.delay.Load()))
		})
		return nil
	}
	own, buf := newPace(p.each), make([]byte, storePacket/2)
	for {
		n, err := from.Read(buf)
		p.addSending(1)
		_, _ = own.WaitN(ctx, n), p.total.WaitN(ctx, n) // the end of ctx also closes the connections
		p.addSending(-1)
		p.sent.Add(int64(n))
		if _, werr := to.Write(buf[:n]); werr != nil || err != nil {
			return werr
		}
	}
}

func (p *slowProxy) addSending(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sending += n
	p.most = max(p.most, p.sending)
}

// takeCounts returns the sent bytes and the most answers at once since its last call.
func (p *slowProxy) takeCounts() (sent, most float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	most, p.most = float64(p.most), 0
	return float64(p.sent.Swap(0)), most
}
