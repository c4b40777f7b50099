package delivery

import (
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/registry/base/pause"
)

const (
	// lossTime without an acknowledgement makes data lost. TCP has sent the data five times by then.
	lossTime = 5 * time.Second
	// finalLossTime replaces lossTime at the end of a connection, because a client can give up earlier.
	finalLossTime = time.Second
	// watchedBytes prove that the network carries packets of the full size.
	watchedBytes = 128 << 10
	// maxRetransmits in a row show a loss on kernels before 5.4, which don't tell the window of the client.
	maxRetransmits = 3
)

// Result says what has become of the data of a Watch.
type Result struct {
	Acknowledged int64 // bytes
	Lost         bool  // the network does not deliver further bytes, although their receiver has room
}

// Watch observes the next bytes that are written to a connection of a Tracker, also after its Close. It calls report as soon as
// the bytes are lost. Otherwise, and if lost bytes arrive after all, it calls report at the end of the watch. report must not
// block. Its result resets the connection after a loss.
func Watch(c net.Conn, report func(Result) (reset bool)) {
	w, watched := &watch{report: report}, false
	if tracked, ok := BelowTLS(c).(*conn); ok {
		Control(tracked, func(fd int) {
			s := sampleSocket(fd)
			w.start, watched = s.acknowledged+s.pending, true
			tracked.watch.Swap(w).check(fd, true)
			tracked.checkAfter(w, firstInterval)
		})
	}
	if !watched {
		report(Result{})
	}
}

// EndWatch says that all bytes of the watch are written. The watch ends when the client has these bytes.
func EndWatch(c net.Conn) {
	if w := watchOf(c); w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.written = true
	}
}

// HasLostData reports whether the last Result of a connection was a loss.
func HasLostData(c net.Conn) bool {
	w := watchOf(c)
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lost
}

func watchOf(c net.Conn) *watch {
	if tracked, ok := BelowTLS(c).(*conn); ok {
		return tracked.watch.Load()
	}
	return nil
}

// checkAfter repeats the check until the watch ends or the connection is closed. Close passes the watch to the Tracker.
func (c *conn) checkAfter(w *watch, interval time.Duration) {
	time.AfterFunc(interval, func() {
		next := stopWatching
		Control(c, func(fd int) { next = w.check(fd, false) })
		switch next {
		case keepWatching:
			c.checkAfter(w, pause.Double(interval, firstInterval, lastInterval))
		case resetClient:
			Abort(c)
		}
	})
}

// sample is the state of a socket at one moment.
type sample struct {
	acknowledged, pending int64 // bytes
	inTransit             bool  // bytes wait for the network, and not for the client's program
	closed                bool  // by a reset
}

func sampleSocket(fd int) sample {
	pending, _ := unix.IoctlGetInt(fd, unix.SIOCOUTQ) // fails only together with the next call
	info, err := TCPInfo(fd)
	if err != nil {
		return sample{closed: true}
	}
	//mutate:replace TestPausedClientAndIdleServerLoseNoData info.Snd_wnd >= info.Snd_mss => true
	hasRoom := info.Snd_wnd >= info.Snd_mss || info.Retransmits >= maxRetransmits
	// The first message of TLS can need two packets. If only the small one arrives, the server has nothing to answer.
	//mutate:replace TestLostStartOfFirstMessageIsInTransit info.Rcv_ooopack > 0 => false
	lacksStart := info.Bytes_received == 0 && info.Rcv_ooopack > 0
	return sample{
		acknowledged: int64(info.Bytes_acked), pending: int64(pending),
		inTransit: pending > finLength && hasRoom || lacksStart, closed: info.State == tcpClose,
	}
}

// action is the step after a check.
type action int

const (
	keepWatching action = iota
	stopWatching
	resetClient
)

type watch struct {
	report func(Result) (reset bool)
	start  int64 // bytes of the connection before the watch

	mu       sync.Mutex
	previous sample
	progress time.Time // since then, the same bytes have been in transit
	written  bool      // see EndWatch
	lost     bool
	ended    bool
}

// check judges the socket. last says that no further check follows. w may be nil.
func (w *watch) check(fd int, last bool) action {
	if w == nil {
		return stopWatching
	}
	w.mu.Lock()
	written, ended := w.written, w.ended // before the sample, which must include the last write
	w.mu.Unlock()
	if ended {
		return stopWatching
	}
	s := sampleSocket(fd)
	return w.judge(s, last || s.closed || written && s.pending == 0)
}

func (w *watch) judge(s sample, last bool) action {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return stopWatching
	}
	if !s.inTransit || !w.previous.inTransit || s.acknowledged != w.previous.acknowledged {
		w.progress = time.Now()
	}
	w.previous = s
	stalled := time.Since(w.progress)
	r := Result{Acknowledged: max(0, s.acknowledged-w.start), Lost: stalled >= lossTime || last && stalled >= finalLossTime}
	w.ended = last || r.Acknowledged >= watchedBytes
	if r.Lost && !w.lost || !r.Lost && w.ended {
		w.lost = r.Lost
		if w.report(r) && r.Lost {
			w.ended = true
			return resetClient
		}
	}
	if w.ended {
		return stopWatching
	}
	return keepWatching
}
