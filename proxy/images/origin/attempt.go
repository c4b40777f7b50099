package origin

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

const (
	// patience is the time without any data of an access after which a read looks for another way.
	patience = 3 * time.Second
	// stuckAfter replaces it while other reads of the access get data.
	stuckAfter = 10 * time.Second
	// askInterval is the time between the questions to two other ways.
	askInterval = time.Second
)

// errOtherWay ends an attempt that has not failed, because another node or location is better now.
var errOtherWay = errors.New("the read continues in another way")

// attempt reads one candidate. While it waits, it asks other ways for one byte, and ends if one of them answers much sooner.
// Otherwise only the timeout of the store ends it. So a store that is slow or pauses for all nodes sends no data twice.
type attempt struct {
	io.ReadCloser
	f       *failover
	c       candidate
	access  *access // nil unless this node itself reads the store
	own     meter   // of this read alone
	ctx     context.Context
	cancel  context.CancelCauseFunc
	off, n  int64 // the rest of the range
	closing sync.Once
}

func (f *failover) openAttempt(c candidate, off, n int64) (io.ReadCloser, error) {
	a := &attempt{f: f, c: c, off: off, n: n}
	if c.node == "" && f.rd.isNear(c.Store) {
		a.access = f.rd.health.accessOf(c.Store, c.Locator)
	}
	if a.access != nil && f.startsComparison(c, a.access, compareBelow) {
		return nil, errOtherWay
	}
	a.ctx, a.cancel = context.WithCancelCause(backends.WithSkippedData(f.ctx, a))
	a.ctx = backends.OnSlowDown(a.ctx, a.noteSlowDown)
	d := f.detour
	_, err := a.await(func() (_ int, err error) {
		if c.node != "" {
			a.ReadCloser, err = f.rd.openThrough(a.ctx, c, d, off, n)
		} else {
			a.ReadCloser, err = f.rd.openHere(a.ctx, c, f.o, off, n)
		}
		return 0, err
	})
	if err != nil {
		a.cancel(nil)
		return nil, err
	}
	return a, nil
}

// Read fills b, unless the read fails.
func (a *attempt) Read(b []byte) (int, error) {
	if a.access != nil && a.f.startsComparison(a.c, a.access, min(trickleBelow, float64(a.n)/compareInterval.Seconds())) {
		return 0, errOtherWay
	}
	return a.await(func() (int, error) { return io.ReadFull(io.TeeReader(a.ReadCloser, a), b) })
}

// Write notes that data has arrived.
func (a *attempt) Write(b []byte) (int, error) {
	if a.access != nil {
		_, _ = a.access.Write(b) // never fails
	}
	return a.own.Write(b)
}

// noteSlowDown notes an answer of the store. So the pause that follows is neither silence nor a slow node.
func (a *attempt) noteSlowDown() {
	_, _ = a.Write(nil) // never fails
	if a.access != nil {
		a.access.restart()
		a.access.throttled.Store(time.Now().UnixMilli())
	}
}

// Close ends a waiting Read. It may be called more than once.
func (a *attempt) Close() (err error) {
	defer a.cancel(nil)
	a.closing.Do(func() { err = a.ReadCloser.Close() })
	return err
}

// await runs a call, which must not change the failover: watch uses it meanwhile.
func (a *attempt) await(call func() (int, error)) (n int, err error) {
	began := time.Now()
	if a.access != nil {
		if a.f.rd.health.isDetoured(a.access.current(a.c.Locator)) && len(a.f.detoursOf(a.c)) > 0 {
			return 0, errOtherWay
		}
		a.access.addWaiting(1, 0)
		defer func() { a.noteResult(n, err, began) }()
	}
	ctx, stop := context.WithCancel(a.ctx)
	watched := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		defer close(watched)
		a.watch(ctx)
	})
	n, err = call()
	if stop(); !timer.Stop() {
		<-watched
	}
	a.off, a.n = a.off+int64(n), a.n-int64(n)
	if err != nil && errors.Is(context.Cause(a.ctx), errOtherWay) {
		err = errOtherWay
	} else if err != nil && min(time.Since(began), a.own.quietFor()) >= stuckAfter {
		a.f.detour.isLate = true
	}
	return n, err
}

// noteResult tells the access about a call.
func (a *attempt) noteResult(n int, err error, began time.Time) {
	a.access.addWaiting(-1, n)
	read := a.c.sample(a.off, a.n)
	switch read.began = began; {
	case err == nil && n > 0:
		a.f.detour.cause = ""
		a.access.noteData(read.at, a.off-int64(n), a.off)
	case err == nil, a.ctx.Err() != nil, isAboutData(err), errors.Is(err, errOnOtherNode):
	case errors.Is(err, backends.ErrSlowDown):
		a.f.rd.health.suspect(Throttled, read)
	default:
		if a.f.detour.cause = cmp.Or(a.f.detour.cause, Fails); !isShort(err) { // a short object may be damaged
			a.f.rd.health.suspect(a.f.detour.cause, read)
		}
	}
}

// watch runs while a call is late.
func (a *attempt) watch(ctx context.Context) {
	if !a.awaitSilence(ctx) {
		return
	}
	best, err := a.askOtherWays(ctx)
	backoff := pause.Backoff{First: patience, Max: math.MaxInt64}
	for err != nil && backoff.Wait(ctx) == nil {
		best, err = a.askOtherWays(ctx)
	}
	// After a pause of the whole store, this read gets its data at about the same time.
	if err == nil && pause.For(ctx, askInterval+2*best.took) == nil {
		a.f.better = &best.way
		a.cancel(errOtherWay)
	}
}

// answeringWay is a way that has delivered a byte.
type answeringWay struct {
	way  candidate
	took time.Duration
}

// askOtherWays returns the first way that answers.
func (a *attempt) askOtherWays(ctx context.Context) (answeringWay, error) {
	var readers atomic.Int64 // other nodes that try the store, or have tried it
	if readers.Store(int64(a.f.detour.failed)); a.c.node != "" {
		readers.Add(1)
	}
	var questions []func(context.Context) (answeringWay, error)
	for _, way := range a.f.otherWays(ctx, a.c) {
		questions = append(questions, func(ctx context.Context) (answeringWay, error) {
			began, err := time.Now(), chunk.ErrNotResident
			if way.node == "" || readers.Add(1) <= maxOtherReaders {
				err = a.f.readByte(ctx, way, a.off)
			}
			if way.node != "" && (errors.Is(err, chunk.ErrNotResident) || errors.Is(err, chunk.ErrUnresolved)) {
				readers.Add(-1)
			}
			return answeringWay{way, time.Since(began)}, err
		})
	}
	return pause.FirstAnswer(ctx, askInterval, questions, func(error) bool { return false })
}

// awaitSilence returns false if the call ends before. A read that waits for the limits of its store is not stuck.
func (a *attempt) awaitSilence(ctx context.Context) bool {
	for waited := patience; ; waited += askInterval {
		quiet := min(waited, a.own.quietFor())
		switch {
		case a.access == nil && quiet >= patience:
			return true
		case a.access != nil && (a.access.quietFor() >= patience || quiet >= stuckAfter && !a.c.Store.Limited):
			a.f.detour.cause = Silent
			a.f.rd.health.suspect(Silent, a.c.sample(a.off, a.n))
			return true
		case pause.For(ctx, askInterval) != nil:
			return false
		}
	}
}
