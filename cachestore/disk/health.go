package disk

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/registry/base/vfs"

	"golang.org/x/time/rate"
)

// Fault says why the tier writes nothing. Its text continues the words "the cache disk".
type Fault string

// With the first four faults, an open tier still reads its chunks.
const (
	Healthy    Fault = ""
	Full       Fault = "is full"
	ReadOnly   Fault = "is read-only"
	Unwritable Fault = "can't be written"
	SlowWrites Fault = "is too slow for writes"
	Unreadable Fault = "can't be read"
	Silent     Fault = "does not answer"
	Slow       Fault = "is too slow"
	Locked     Fault = "is in use by another process"
)

// AllowsReads reports whether the fault concerns only writes.
func (f Fault) AllowsReads() bool {
	return f == Healthy || f == Full || f == ReadOnly || f == Unwritable || f == SlowWrites
}

// delay ranks a fault by the calls that wait until the tier has noticed it: none, the writes, or all.
func (f Fault) delay() int {
	switch f {
	case Silent, Slow:
		return 2
	case SlowWrites:
		return 1
	}
	return 0
}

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
	unwritten    atomic.Pointer[object] // of the last write of a chunk, if that one has failed
	fileWarnings rate.Sometimes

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
	case fault.delay() < before.delay():
		h.probationEnd = now.Add(probation)
	//mutate:false cachestore.TestDiskThatComesAndGoesCostsLittleTime
	case fault.delay() > before.delay() && now.Before(h.probationEnd):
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

// recordFailure stops all writes until Check finds that the disk works again. An error that may concern only one file
// counts only if a probe fails too.
func (t *Tier) recordFailure(err error) {
	t.counters.writeErrors.Add(1)
	if !blamesDisk(err) || t.fault() != Healthy {
		return
	}
	if FaultOf(err) != Unwritable || FaultOf(t.probe(t.fs(), suspicionProbe, false)) != Healthy {
		t.setFault(FaultOf(err), err)
		return
	}
	t.health.fileWarnings.Do(func() { t.log.Warn("a file on the cache disk can't be changed", "error", err) })
}

// recordWrite blames the disk if the chunks of two objects fail in a row. A probe does not use their directories.
func (t *Tier) recordWrite(o *object, err error) {
	if err == nil {
		t.health.unwritten.Store(nil)
		return
	}
	t.recordFailure(err)
	last := t.health.unwritten.Swap(o)
	if last != nil && last.hash != o.hash && blamesDisk(err) && t.fault() == Healthy {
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
	case errors.Is(err, errSlowWrites):
		return SlowWrites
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
	if t.fault().delay() > 0 {
		g.meter.beginProbation()
	}
	g.meter.running = map[*meteredCall]struct{}{}
	g.meter.onLag = func(kind callKind, silent bool) { t.handleLag(g, kind, silent) }
	g.meter.onLateChunk = func(c *meteredCall) { t.stuck.unlessBusy(func() { t.examineChunk(g, c) }) }
	return g
}

// handleLag ends the writes if only they lag, and otherwise all calls.
func (t *Tier) handleLag(g *guardedFS, kind callKind, silent bool) {
	switch {
	case g.stopped():
	case kind == writeCall:
		t.setFault(SlowWrites, errSlowWrites)
		g.meter.beginProbation()
	case silent:
		t.setFault(Silent, nil)
		g.stop()
	default:
		t.setFault(Slow, nil)
		g.stop()
	}
	g.meter.abandon(errOutOfUse, func(c *meteredCall) bool { return c.kind == writeCall || g.stopped() })
}

// Check notices the faults of an idle disk, and takes a disk into use when it works again. One goroutine calls Check in each
// CheckInterval, and ends before Close.
func (t *Tier) Check(ctx context.Context) {
	t.stuck.unlessBusy(t.releaseStuck)
	t.health.mu.Lock()
	fault, nextTrial := t.health.fault, t.health.nextTrial
	t.health.mu.Unlock()
	var err error
	switch {
	case fault == Healthy:
		if err = t.probe(t.fs(), smallProbe, false); err == nil {
			t.removeLeftovers()
			t.saveUsesIfDue()
		}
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
	chunkCalls := g.meter.chunkCalls.Load()
	err := t.probe(g, largeProbe, fault.delay() > 0)
	if FaultOf(err) == Slow && g.meter.chunkCalls.Load() != chunkCalls {
		return nil // the probe has shared the disk with downloads, so only the meter can judge the reads
	}
	isReadable := FaultOf(err) == SlowWrites || t.loaded.Load() && blamesDisk(err) && FaultOf(err).AllowsReads()
	if err != nil && !isReadable {
		return err
	}
	if err := t.load(g); err != nil {
		return err
	}
	t.current.Store(g)
	t.removeLeftovers()
	if err == nil {
		t.updateLimit()
		t.fitRetained()
		t.setFault(Healthy, nil)
	}
	return err
}
