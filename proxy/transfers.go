package proxy

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/operations"
	"glimpse/registry/image"
	"glimpse/registry/meter"
	"glimpse/registry/settings"
)

// ClientLimits protect a node from slow clients and too many connections. They are keys in the section limits of the
// configuration.
type ClientLimits struct {
	// the most connections of clients at the same time
	MaxConnections int `yaml:"max_connections" default:"20000" min:"1" max:"1000000" rare:"true"`
	// time for a client to send the header of a request
	HeaderTimeout time.Duration `yaml:"header_timeout" default:"10s" min:"100ms" max:"1h" rare:"true"`
	// an upload or download without progress for this time counts as paused; also the time limit for JSON bodies
	StallTimeout time.Duration `yaml:"stall_timeout" default:"30s" min:"100ms" max:"24h" rare:"true"`
	// an upload or download with fewer bytes per second counts as paused
	MinRate settings.Size `yaml:"min_rate" default:"1KiB" max:"1GiB" rare:"true"`
	// an upload or download that pauses for longer is cancelled
	PauseTimeout time.Duration `yaml:"pause_timeout" default:"15m" min:"100ms" max:"24h" rare:"true"`
	// uploads and downloads that may pause at the same time. If more pause, the node cancels the longest pause of the
	// project with the most pauses
	MaxPaused int `yaml:"max_paused" default:"1000" min:"1" max:"1000000" rare:"true"`
}

// Transfer is a running upload or download.
type Transfer struct {
	ImageID, ImageName string
	Upload             bool
	Partial            bool  // a download of a part of the image
	Done, Size         int64 // bytes; Size is -1 if the size of an upload is unknown
	Start              time.Time
}

// transfer has the current value of Done in done.
type transfer struct {
	Transfer
	done   *atomic.Int64
	paused *atomic.Bool // nil for uploads
}

// runningTransfers are the uploads and downloads that have not ended.
type runningTransfers struct {
	mu  sync.Mutex
	all map[*transfer]struct{}
}

func (t *runningTransfers) add(m image.Image, upload, partial bool, size int64, done *atomic.Int64, paused *atomic.Bool) *transfer {
	r := &transfer{Transfer{ImageID: m.ID, Upload: upload, Partial: partial, Size: size, Start: time.Now()}, done, paused}
	if m.Name != nil {
		r.ImageName = *m.Name
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[*transfer]struct{}{}
	}
	t.all[r] = struct{}{}
	return r
}

// remove ends a transfer. nil is allowed.
func (t *runningTransfers) remove(r *transfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, r)
}

// Transfers returns the running uploads and downloads.
func (s *Server) Transfers() []Transfer {
	t := &s.transfers
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]Transfer, 0, len(t.all))
	for r := range t.all {
		r.Done = r.done.Load()
		all = append(all, r.Transfer)
	}
	return all
}

// storeFunc stores the data of an upload.
type storeFunc func(context.Context, operations.Upload) (image.Image, error)

// trackUpload returns a function that lists the upload in Server.Transfers while store runs.
func (s *Server) trackUpload(store storeFunc) storeFunc {
	return func(ctx context.Context, u operations.Upload) (image.Image, error) {
		b := &countingReader{Reader: u.Body}
		defer s.transfers.remove(s.transfers.add(u.Image, true, false, u.Announced, &b.count, nil))
		u.Body = b
		return store(ctx, u)
	}
}

type countingReader struct {
	io.Reader
	count atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}

// pausedTransfers limits how many uploads and downloads pause at the same time: their clients send or read less than
// the minimum rate. One pause may be long, but many would use up memory and connections.
type pausedTransfers struct {
	pauseAfter time.Duration // a transfer without progress for this time counts as paused
	minRate    int64         // bytes per second
	maxPause   time.Duration // a transfer that pauses for longer is cut
	maxPaused  int
	received   atomic.Int64 // bytes of all uploads

	mu struct {
		sync.Mutex
		since map[*clientProgress]time.Time // start of each pause
	}
}

// clientProgress measures the rate of one transfer, in the time in which the server waits for the client.
type clientProgress struct {
	transfers *pausedTransfers
	project   string      // project of the client
	interrupt func()      // ends the current wait for the client and all later ones
	timer     *time.Timer // runs while the server waits, and reports a pause
	paused    atomic.Bool // true while the transfer is in transfers.mu.since

	meter       *meter.Meter // may be nil
	wait        meter.Wait
	waitStart   time.Time
	slowTime    time.Duration // waiting time since the client last reached the minimum rate
	windowTime  time.Duration // waiting time since the last check of the rate
	windowBytes int64         // bytes since the last check of the rate
	ended       bool          // guarded by transfers.mu
}

var errClientTooSlow = errors.New("the client paused for too long, or was too slow")

func (t *pausedTransfers) newProgress(project string, interrupt func()) *clientProgress {
	p := &clientProgress{transfers: t, project: project, interrupt: interrupt}
	p.timer = time.AfterFunc(time.Hour, func() { t.add(p) })
	p.timer.Stop()
	return p
}

// startWait notes that the server begins to wait for the client. It returns the end of the wait.
func (p *clientProgress) startWait() time.Time {
	p.wait.End() // after a failed deadline
	p.waitStart, p.wait = time.Now(), p.meter.Begin(meter.Client)
	p.timer.Reset(p.transfers.pauseAfter)
	return p.waitStart.Add(p.transfers.maxPause - p.slowTime)
}

// endWait ends a wait for n bytes. It returns errClientTooSlow if the client has paused for too long.
func (p *clientProgress) endWait(n int64) error {
	p.timer.Stop()
	p.wait.End()
	p.wait = meter.Wait{}
	waited := time.Since(p.waitStart)
	p.slowTime += waited
	p.windowTime += waited
	p.windowBytes += n
	t := p.transfers
	if p.slowTime < t.maxPause && p.windowTime < t.pauseAfter && p.windowBytes < t.minBytes(t.pauseAfter) {
		return nil // the window is still too short to calculate a rate
	}
	reachesMinRate := p.windowBytes > 0 && p.windowBytes >= t.minBytes(p.windowTime)
	p.windowTime, p.windowBytes = 0, 0
	switch {
	case reachesMinRate:
		p.slowTime = 0
		if p.paused.Load() {
			t.remove(p, false)
		}
	case p.slowTime >= t.maxPause:
		return errClientTooSlow
	case !p.paused.Load():
		t.add(p)
	}
	return nil
}

// stop releases the resources. The owner of the transfer calls it after the last wait.
func (p *clientProgress) stop() {
	p.timer.Stop()
	p.transfers.remove(p, true)
}

// minBytes returns the number of bytes that the minimum rate gives in a time.
func (t *pausedTransfers) minBytes(d time.Duration) int64 {
	return int64(d.Seconds() * float64(t.minRate))
}

// add counts a transfer as paused. If too many transfers pause, it interrupts one of them.
func (t *pausedTransfers) add(p *clientProgress) {
	t.mu.Lock()
	if _, listed := t.mu.since[p]; listed || p.ended {
		t.mu.Unlock()
		return
	}
	if t.mu.since == nil {
		t.mu.since = map[*clientProgress]time.Time{}
	}
	t.mu.since[p] = time.Now()
	p.paused.Store(true)
	var victim *clientProgress
	if len(t.mu.since) > t.maxPaused {
		victim = t.selectVictimLocked()
		delete(t.mu.since, victim)
	}
	t.mu.Unlock()
	if victim != nil {
		victim.interrupt()
	}
}

// selectVictimLocked returns the longest pause of the project with the most, so that it displaces no others.
func (t *pausedTransfers) selectVictimLocked() (victim *clientProgress) {
	count := map[string]int{}
	for p := range t.mu.since {
		count[p.project]++
	}
	for p, since := range t.mu.since {
		if victim == nil || count[p.project] > count[victim.project] ||
			count[p.project] == count[victim.project] && since.Before(t.mu.since[victim]) {
			victim = p
		}
	}
	return victim
}

func (t *pausedTransfers) remove(p *clientProgress, ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.since, p)
	p.paused.Store(false)
	p.ended = p.ended || ended
}
