package backends

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// PartGroup sends the parts of one upload, and keeps the error that has ended the upload.
type PartGroup struct {
	Window *PartWindow
	// PartSize is the size of all parts but the last. If it is below the window's size, more parts fit into the window.
	PartSize int64 // 0: the window's size

	running int // guarded by Window
	room    partRoom
	started atomic.Int64 // bytes
	parts   sync.WaitGroup
	err     atomic.Pointer[error]
}

// Err returns the first error of the upload.
func (g *PartGroup) Err() error {
	if err := g.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Fail ends the upload unless err is nil. It returns Err.
func (g *PartGroup) Fail(err error) error {
	if err != nil {
		g.err.CompareAndSwap(nil, &err)
	}
	return g.Err()
}

// Wait returns Err after all parts have ended.
func (g *PartGroup) Wait() error {
	g.parts.Wait()
	return g.Err()
}

// Start waits for room in the window, and then calls part in the background. The requests of part use its context,
// Retries.Call, Fallback.Do with the given Call, and MeasureParts.
func (g *PartGroup) Start(ctx context.Context, size int64, part func(context.Context, Call) error) (wait func() error) {
	round, isExtra := g.Window.enter(&g.running, g.fullPart(), size)
	call := Call{transfer: g, width: g.Window.basic, offset: g.started.Add(size), usual: g.Window.usualTime(size)}
	send := func(ctx context.Context) error { return part(ctx, call) }
	result := make(chan error, 1)
	g.hold(size)
	g.parts.Go(func() {
		defer g.Window.leave(&g.running)
		defer g.hold(-size)
		err := g.run(ctx, round, size, send)
		if isExtra && errors.Is(err, ErrSlowDown) { // the upload's other parts may have kept the server busy
			g.Window.leave(&g.running)
			round, _ = g.Window.enter(&g.running, g.fullPart(), size)
			err = g.run(ctx, round, size, send)
		}
		result <- g.Fail(err)
	})
	return sync.OnceValue(func() error { return <-result })
}

// fullPart returns the bytes of the window that a running part takes.
func (g *PartGroup) fullPart() int64 {
	return min(cmp.Or(g.PartSize, g.Window.partSize), g.Window.partSize)
}

func (g *PartGroup) run(ctx context.Context, round *partRound, size int64, send func(context.Context) error) error {
	if err := g.Err(); err != nil {
		return err
	}
	ctx = OnSlowDown(ctx, func() { g.Window.slowDown(round) })
	if size >= g.fullPart() { // the time of a short last part is mostly latency
		var once sync.Once
		before := g.hold(0)
		ctx = context.WithValue(ctx, speedReportKey{}, speedReport(func(s partSpeed) {
			once.Do(func() {
				g.Window.measure(round, s.bytes, s.took)
				g.fitRoom(before, size, s)
			})
		}))
	}
	return send(ctx)
}

type (
	speedReportKey struct{}
	speedReport    func(s partSpeed)
)

// partSpeed is the measurement of a part, or of a sample of it.
type partSpeed struct {
	bytes   int64
	took    time.Duration
	silence time.Duration // between the last byte and the answer
}

// MeasureParts returns a transport that tells a PartWindow the speed of its parts. So the time for checksums and
// signatures does not count.
func MeasureParts(t http.RoundTripper) http.RoundTripper { return measuredTransport{t} }

type measuredTransport struct{ base http.RoundTripper }

func (t measuredTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	report, ok := r.Context().Value(speedReportKey{}).(speedReport)
	if !ok || r.Method != http.MethodPut { // a part may also need a login
		return t.base.RoundTrip(r)
	}
	began := time.Now()
	body := &measuredBody{ReadCloser: r.Body, report: report, isLarge: r.ContentLength > largePart}
	body.lastRead.Store(&began)
	r = r.Clone(r.Context())
	r.Body = body
	resp, err := t.base.RoundTrip(r)
	if err == nil && resp.StatusCode < http.StatusMultipleChoices {
		report(partSpeed{r.ContentLength, time.Since(began), time.Since(*body.lastRead.Load())})
	}
	return resp, err
}

// A large and slow part is measured on its way, so that the window grows sooner. The sample begins one sampleStep after
// the first byte, when the buffers of the connection are full. A shorter sample would show how these buffers grow, and
// would hide the wait for the answer.
const (
	largePart               = 2 * socketBytes
	sampleBytes, sampleTime = socketBytes * 3 / 4, 1500 * time.Millisecond
	sampleStep              = 500 * time.Millisecond
)

type measuredBody struct {
	io.ReadCloser
	report   speedReport
	isLarge  bool
	lastRead atomic.Pointer[time.Time]
	lastStep time.Time
	began    time.Time // of the sample
	bytes    int64     // since began
}

// Read looks at the sample only in steps of time. So both ends of the sample follow a wait for the connection, which
// accepts data in bursts.
func (b *measuredBody) Read(p []byte) (int, error) {
	now := time.Now()
	if b.lastRead.Store(&now); b.isLarge && now.Sub(b.lastStep) >= sampleStep {
		switch {
		case b.lastStep.IsZero():
		case b.began.IsZero():
			b.began, b.bytes = now, 0
		case b.bytes >= sampleBytes && now.Sub(b.began) >= sampleTime:
			b.report(partSpeed{bytes: b.bytes, took: now.Sub(b.began)})
		}
		b.lastStep = now
	}
	n, err := b.ReadCloser.Read(p)
	b.bytes += int64(n)
	return n, err
}
