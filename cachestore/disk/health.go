package disk

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"glimpse/cachestore/vfs"
)

// Fault says why the tier writes nothing. Its text continues the words "the cache disk".
type Fault string

// With the first three faults, an open tier still reads its chunks.
const (
	Healthy    Fault = ""
	Full       Fault = "is full"
	ReadOnly   Fault = "is read-only"
	Unwritable Fault = "can't be written"
	Unreadable Fault = "can't be read"
	Silent     Fault = "does not answer"
	Slow       Fault = "is too slow"
	Locked     Fault = "is in use by another process"
)

// AllowsReads reports whether the fault concerns only writes.
func (f Fault) AllowsReads() bool {
	return f == Healthy || f == Full || f == ReadOnly || f == Unwritable
}

// delays reports whether downloads wait until the tier has noticed the fault.
func (f Fault) delays() bool { return f == Silent || f == Slow }

const (
	// CheckInterval is the time between two calls of Check.
	CheckInterval = 5 * time.Second
	// A disk that delays downloads again within probation leaves after half of maxLag, and for at least relapsePause. So a disk
	// that comes and goes takes about a tenth of the time.
	probation    = 5 * time.Minute
	relapsePause = 40 * time.Second
)

// health is the condition of the disk.
type health struct {
	mu           sync.Mutex
	fault        Fault
	probationEnd time.Time
	nextTrial    time.Time
	onChange     func() // may be nil
}

func (t *Tier) fault() Fault {
	t.health.mu.Lock()
	defer t.health.mu.Unlock()
	return t.health.fault
}

// OnFaultChange makes the tier call fn after each change of Stats.Fault. fn must not block.
func (t *Tier) OnFaultChange(fn func()) {
	t.health.mu.Lock()
	defer t.health.mu.Unlock()
	t.health.onChange = fn
}

// setFault logs only changes. cause may be nil.
func (t *Tier) setFault(fault Fault, cause error) {
	h := &t.health
	h.mu.Lock()
	before, notify := h.fault, h.onChange
	if fault == before || fault.AllowsReads() && t.loaded.Load() && t.fs().stopped() { // a worse fault came first
		h.mu.Unlock()
		return
	}
	h.fault = fault
	if !fault.AllowsReads() {
		t.fs().stop()
	}
	switch now := time.Now(); {
	case before.delays() && !fault.delays():
		h.probationEnd = now.Add(probation)
	//mutate:false cachestore.TestDiskThatComesAndGoesCostsLittleTime
	case fault.delays() && !before.delays() && now.Before(h.probationEnd):
		h.nextTrial = now.Add(relapsePause)
	}
	h.mu.Unlock()
	switch {
	case fault == Healthy:
		t.log.Info("the cache disk works again", "path", t.dir)
	case cause == nil:
		t.log.Error("the cache disk fails: downloads continue without it until it recovers", "path", t.dir, "fault", fault)
	default:
		t.log.Error("the cache disk fails: nothing is written to it until it recovers", "path", t.dir, "fault", fault, "error", cause)
	}
	if notify != nil {
		notify()
	}
}

// blamesDisk reports whether an error says something new about the disk.
func blamesDisk(err error) bool {
	return !errors.Is(err, errOutOfUse) && !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
}

// recordFailure stops all writes until Check finds that the disk works again.
func (t *Tier) recordFailure(err error) {
	t.counters.writeErrors.Add(1)
	if blamesDisk(err) && t.fault() == Healthy {
		t.setFault(FaultOf(err), err)
	}
}

// FaultOf returns the fault that the result of a write shows.
func FaultOf(err error) Fault {
	switch {
	case err == nil, !blamesDisk(err):
		return Healthy
	case errors.Is(err, errUnreadable):
		return Unreadable
	case errors.Is(err, errTooSlow):
		return Slow
	case errors.Is(err, vfs.ErrLocked):
		return Locked
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return Full
	case errors.Is(err, syscall.EROFS):
		return ReadOnly
	}
	return Unwritable
}

// newGuardedFS begins a period of use.
func (t *Tier) newGuardedFS() *guardedFS {
	g := &guardedFS{inner: t.config.FS, gate: t.gate, abandoned: &t.abandoned}
	g.ctx, g.stop = context.WithCancel(context.Background())
	if t.fault().delays() {
		g.meter.strictUntil = time.Now().Add(probation)
	}
	g.meter.onLag = func(limit time.Duration) {
		fault := Slow
		if t.gate.Silence() > limit*3/4 {
			fault = Silent
		}
		if !g.stopped() {
			t.setFault(fault, nil)
			g.stop()
		}
	}
	return g
}

// Check notices the faults of an idle disk, and takes a disk into use when it works again. One goroutine calls Check in each
// CheckInterval, and ends before Close.
func (t *Tier) Check(ctx context.Context) {
	t.health.mu.Lock()
	fault, nextTrial := t.health.fault, t.health.nextTrial
	t.health.mu.Unlock()
	var err error
	switch {
	case fault == Healthy:
		err = t.probe(t.fs(), smallProbe, false)
	// A late call must not meet a name that is in use again, and a silent disk must not get more buffers.
	//mutate:replace cachestore.TestLateCallsBringNoDroppedDataBack t.abandoned.Load() == 0 && =>
	case t.abandoned.Load() == 0 && !time.Now().Before(nextTrial):
		err = t.tryAgain(ctx, fault)
	}
	if err != nil && blamesDisk(err) && ctx.Err() == nil {
		t.setFault(FaultOf(err), err)
	}
}

// tryAgain tests a sick disk with a file of its own, so that no download waits for the result.
func (t *Tier) tryAgain(ctx context.Context, fault Fault) error {
	g := t.fs()
	if g.stopped() {
		g = t.newGuardedFS()
	}
	defer context.AfterFunc(ctx, g.stop)()
	if err := t.lockDirectory(g); err != nil {
		return err
	}
	err := t.probe(g, largeProbe, fault.delays())
	if err != nil && (!t.loaded.Load() || !blamesDisk(err) || !FaultOf(err).AllowsReads()) {
		return err
	}
	if err := t.load(g); err != nil {
		return err
	}
	t.current.Store(g)
	//mutate:delete cachestore.TestLateCallsBringNoDroppedDataBack
	t.removeLeftovers()
	if err == nil {
		t.updateLimit()
		t.setFault(Healthy, nil)
	}
	return err
}
