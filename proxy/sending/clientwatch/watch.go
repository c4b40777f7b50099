// Package clientwatch observes the connection of a transfer for the history. A handler that waits for a store notices
// only afterwards that its client has left, and can't tell a Ctrl-C from the timeout of a load balancer.
package clientwatch

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"

	"golang.org/x/sys/unix"
)

const (
	clientCheckInterval = 500 * time.Millisecond
	// A client that leaves after a longer silence of the service has not changed its mind: its timeout has expired.
	clientPatience = 2250 * time.Millisecond
	// The end of an upload's connection can queue behind maxQueuedBytes, which hide the moment when the client left.
	// Then a regular close, as after Ctrl-C, blames the service only after longSilence. HAProxy sends a reset.
	maxQueuedBytes, longSilence = 16 << 20, 10 * time.Second
	// maxClosingBytes is enough for the last message of TLS.
	maxClosingBytes = 256
	// minNetworkWait spares fast downloads a system call.
	minNetworkWait = 100 * time.Millisecond
)

// States of a connection in Linux.
const tcpClose, tcpCloseWait = 7, 8

// Watch observes one transfer. Its owner calls Start, and then End or Judge once. A nil Watch observes nothing.
type Watch struct {
	Info  func() *unix.TCPInfo // of the connection; returns nil if there is none
	Meter *meter.Meter
	// IsUpload says that the kernel can't tell the network from the client. HasParts says that the data also arrives on
	// other connections.
	IsUpload, HasParts bool

	hasLeft bool // before the response; the timer does not use it

	mu              sync.Mutex
	timer           *time.Timer // nil after the end
	checked         time.Time
	waited          time.Duration // for the client and its network, until checked
	ownTurn         time.Time     // since then, the node has hardly waited for the client
	silence         time.Duration // of the service, from clientPatience on, while it could explain a departure
	received, acked uint64        // bytes before this silence
	wasPresent      atomic.Bool   // false for fast requests, and for clients that close their sending side at once
}

// Start begins the checks.
func (w *Watch) Start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checked = time.Now()
	w.ownTurn = w.checked
	w.timer = time.AfterFunc(clientCheckInterval, func() {
		info := w.Info()
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.timer != nil && info != nil {
			w.observeLocked(info)
			w.timer.Reset(clientCheckInterval)
		}
	})
}

func isClosedByClient(info *unix.TCPInfo) bool {
	return info != nil && (info.State == tcpClose || info.State == tcpCloseWait)
}

// observeLocked measures the silence on the wire, as a load balancer does.
func (w *Watch) observeLocked(info *unix.TCPInfo) {
	w.splitWaitLocked(info)
	later := info.Bytes_received - w.received
	isCtrlC := info.State == tcpCloseWait && later > maxClosingBytes && w.silence < longSilence
	if info.Bytes_acked > w.acked+1 || later > maxQueuedBytes || isCtrlC { // the node's FIN counts as one byte
		w.silence = 0
	}
	if isClosedByClient(info) {
		return
	}
	now, waited := time.Now(), w.clientWait()
	isClientsTurn := waited-w.waited > now.Sub(w.checked)/2 || w.HasParts && waited > w.waited
	if isClientsTurn || info.Notsent_bytes > 0 || info.Unacked > 0 {
		w.ownTurn, w.silence = now, 0
	}
	w.checked, w.waited = now, waited
	w.wasPresent.Store(true)
	onWire := time.Duration(min(info.Last_data_recv, info.Last_data_sent)) * time.Millisecond
	if silence := min(onWire, now.Sub(w.ownTurn)); silence >= max(clientPatience, w.silence) {
		w.silence, w.received, w.acked = silence, info.Bytes_received, info.Bytes_acked
	}
}

func (w *Watch) clientWait() time.Duration {
	return w.Meter.Waited(meter.Client) + w.Meter.Waited(meter.Network)
}

// splitWaitLocked gives the network the part of the connection's busy time in which the client had room for more data.
func (w *Watch) splitWaitLocked(info *unix.TCPInfo) {
	if w.IsUpload || info == nil || info.Busy_time == 0 {
		return
	}
	share := 1 - min(float64(info.Rwnd_limited)/float64(info.Busy_time), 1)
	w.Meter.Move(time.Duration(share*float64(w.clientWait()))-w.Meter.Waited(meter.Network), meter.Client, meter.Network)
}

// Check observes the connection before the node answers or closes it. It reports whether the client has left.
func (w *Watch) Check() bool {
	if w == nil || !w.wasPresent.Load() {
		return false
	}
	info := w.Info()
	if info != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.observeLocked(info)
	}
	return isClosedByClient(info)
}

// BeforeResponse notes whether the client is still there. After the response, each client may close its connection.
func (w *Watch) BeforeResponse() (hasLeft bool) {
	if w.Check() {
		w.hasLeft = true
		return true
	}
	return false
}

// End returns the silence that could explain a departure, or 0, and whether the client has missed the response.
func (w *Watch) End() (silence time.Duration, hasLeft bool) {
	if w == nil {
		return 0, false
	}
	var info *unix.TCPInfo
	if w.clientWait() >= minNetworkWait {
		info = w.Info()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
	w.splitWaitLocked(info)
	return w.silence, w.hasLeft
}

var (
	errMissedAnswer = errors.New("the node has stored the data, but the client has missed the answer")
	errLeft         = errors.New("the client has left before the answer")
)

// Judge ends the checks, and blames the service if the client has left after a long silence. readsUsersData says that
// the data comes from a user's own server.
func (w *Watch) Judge(r *history.Result, readsUsersData bool) {
	silence, hasLeft := w.End()
	switch {
	case !hasLeft && r.Outcome != history.Abandoned:
		return
	case r.Outcome != history.Complete:
	case w.IsUpload:
		r.Err = errMissedAnswer
	default:
		r.Outcome, r.Err = history.Abandoned, errLeft
	}
	if silence == 0 || readsUsersData && w.Meter.Waited(meter.Database)+w.Meter.Waited(meter.Keystone) < silence/2 {
		return
	}
	err := fmt.Errorf("the client or its load balancer has left after waiting about %s for the service",
		(silence + clientCheckInterval/2).Round(time.Second))
	if r.Outcome != history.Abandoned && r.Err != nil {
		err = fmt.Errorf("%w; %w", err, r.Err)
	}
	r.Outcome, r.Err = history.Failed, err
}
