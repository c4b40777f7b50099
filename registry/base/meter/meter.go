// Package meter records where the data of one transfer comes from, and what the transfer waits for. A Meter travels in the context,
// so that each part of a node can report its own waits. All packages may import it.
package meter

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Cause is something that a transfer waits for.
type Cause int

// The history stores the waits in this order, so a new cause comes last.
const (
	Client   Cause = iota // does not read or send
	Network               // to the client
	Peer                  // another node
	Store                 // an image store, or the data of an upstream service
	Database              // or the records of an upstream service
	Keystone
	SendRate     // limits.send_rate, or the rate of a rule's copies
	ImportSource // the web server or the other cloud from which an import reads
	Causes       // their number
)

func (c Cause) String() string {
	return [Causes]string{"client", "network", "peer", "store", "database", "keystone", "send_rate", "source"}[c]
}

// Source is a place from which data comes.
type Source int

// The history stores the bytes in this order.
const (
	FromMemory Source = iota
	FromDisk
	FromPeer
	FromStore
	Sources // their number
)

func (s Source) String() string { return [Sources]string{"memory", "disk", "peer", "store"}[s] }

// Meter belongs to one transfer. Several goroutines may use it. A nil Meter records nothing.
type Meter struct {
	bytes     [Sources]atomic.Int64
	refetched atomic.Int64

	mu    sync.Mutex
	waits [Causes]struct {
		waiters int
		since   time.Time     // of the first of them
		waited  time.Duration // before since
	}
}

type key struct{}

// With returns a context whose waits count for m.
func With(ctx context.Context, m *Meter) context.Context { return context.WithValue(ctx, key{}, m) }

// Of returns the Meter of a context, or nil.
func Of(ctx context.Context) *Meter {
	m, _ := ctx.Value(key{}).(*Meter)
	return m
}

// Wait is a wait that has begun.
type Wait struct {
	meter *Meter
	cause Cause
}

// Begin begins a wait for the Meter of a context.
func Begin(ctx context.Context, c Cause) Wait { return Of(ctx).Begin(c) }

// Begin begins a wait. Overlapping waits for one cause count once.
func (m *Meter) Begin(c Cause) Wait {
	if m == nil {
		return Wait{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.waits[c].waiters++; m.waits[c].waiters == 1 {
		m.waits[c].since = time.Now()
	}
	return Wait{m, c}
}

// End ends the wait. It does nothing for the zero value.
func (w Wait) End() {
	if w.meter == nil {
		return
	}
	w.meter.mu.Lock()
	defer w.meter.mu.Unlock()
	s := &w.meter.waits[w.cause]
	if s.waiters--; s.waiters == 0 {
		s.waited += time.Since(s.since)
	}
}

// Suspend interrupts the wait until the call of resume. The wait may end meanwhile.
func (w Wait) Suspend() (resume func()) {
	w.End()
	return func() { w.meter.Begin(w.cause) }
}

// Reader returns a reader whose reads are waits. The data of a store also counts as such.
func (m *Meter) Reader(r io.ReadCloser, c Cause) io.ReadCloser { return reader{r, m, c} }

type reader struct {
	io.ReadCloser
	meter *Meter
	cause Cause
}

func (r reader) Read(p []byte) (int, error) {
	defer r.meter.Begin(r.cause).End()
	n, err := r.ReadCloser.Read(p)
	if r.cause == Store {
		r.meter.AddBytes(FromStore, int64(n))
	}
	return n, err
}

// Move corrects the cause of a time that has been waited.
func (m *Meter) Move(d time.Duration, from, to Cause) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waits[from].waited -= d
	m.waits[to].waited += d
}

// Waited returns the time of a cause, with that of a running wait.
func (m *Meter) Waited(c Cause) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.waits[c]
	if s.waiters > 0 {
		return s.waited + time.Since(s.since)
	}
	return s.waited
}

// AddBytes counts data.
func (m *Meter) AddBytes(from Source, n int64) {
	if m != nil {
		m.bytes[from].Add(n)
	}
}

// Bytes returns the data from a source.
func (m *Meter) Bytes(from Source) int64 { return m.bytes[from].Load() }

// AddRefetched counts data that a store has sent again, because the cache had evicted it.
func (m *Meter) AddRefetched(n int64) {
	if m != nil {
		m.refetched.Add(n)
	}
}

// Refetched returns the sum of AddRefetched.
func (m *Meter) Refetched() int64 { return m.refetched.Load() }
