package gate

import (
	"context"
	"time"
)

// maxAbandoned is the number of abandoned calls after which a file gets no further slot.
// One lost call must not block its file for ever.
const maxAbandoned = 2

// For returns the gate for one kind of calls. Each kind has its own slots and its own Silence.
// All kinds share the probes. file names the file that the calls concern, or is "".
func (g *Gate) For(kind, file string) *Gate {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.kinds[kind] == nil {
		g.kinds[kind] = &lanes{
			short: lane{slots: make(chan struct{}, g.config.Calls)},
			long:  lane{slots: make(chan struct{}, g.config.Calls)},
		}
	}
	return &Gate{g.folder, g.kinds[kind], file}
}

// fileShare counts the calls of one file, of all kinds. folder.mu protects it.
type fileShare struct {
	calls, abandoned int
	moved            time.Time     // start or end of the last call
	abandonedAt      time.Time     // since when the file has abandoned calls
	ended            chan struct{} // closed and replaced at the end of each call
	turn             chan struct{} // lets one call of Go run at a time
}

// shareLocked returns the share of the gate's file. Without a file, each call has its own share.
func (g *Gate) shareLocked() *fileShare {
	f := g.files[g.file]
	if f == nil {
		f = &fileShare{moved: time.Now(), ended: make(chan struct{}), turn: make(chan struct{}, 1)}
	}
	if g.file != "" {
		g.files[g.file] = f
	}
	return f
}

// FileHangs reports whether a call for the gate's file is known to have been running for this time.
func (g *Gate) FileHangs(d time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	f := g.files[g.file]
	return f != nil && (time.Since(f.moved) >= d || f.abandoned > 0 && time.Since(f.abandonedAt) >= d)
}

// enterFile waits without a slot until the file may have another call.
// It fails at once if the file has been hanging for the timeout.
func (g *Gate) enterFile(ctx context.Context) (*fileShare, error) {
	for g.file != "" {
		g.mu.Lock()
		f := g.shareLocked()
		if f.calls < max(1, g.config.Calls/2) && f.abandoned < maxAbandoned {
			f.calls, f.moved = f.calls+1, time.Now()
			g.mu.Unlock()
			return f, nil
		}
		ended, left := f.ended, g.config.Timeout-time.Since(f.moved)
		g.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(left):
			return nil, g.silentError()
		}
	}
	return nil, nil
}

// countCalls changes the counts of a share, which may be nil.
func (g *Gate) countCalls(f *fileShare, calls, abandoned int) {
	if f == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if f.abandoned == 0 {
		f.abandonedAt = time.Now()
	}
	if f.calls, f.abandoned = f.calls+calls, f.abandoned+abandoned; calls == 0 {
		return
	}
	close(f.ended)
	if f.ended, f.moved = make(chan struct{}), time.Now(); f.calls == 0 {
		delete(g.files, g.file)
	}
}
