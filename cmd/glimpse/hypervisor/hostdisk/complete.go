package hostdisk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"
)

const (
	// quietTime is the time without requests of guests after which the completion continues.
	quietTime = 50 * time.Millisecond
	// blocksPerStep is the number of blocks that the completion requests at once.
	blocksPerStep = 128
	// stepSeconds limits a step if the rate is limited. A node that stops waits for the end of each response.
	stepSeconds = 10
	// completionRetry is the pause after a failed request of the completion.
	completionRetry = 5 * time.Second
)

// completionFile exists if Complete was called. It tells whether all blocks are stored.
const (
	completionFile    = "completion"
	completionStarted = "started\n"
	completionDone    = "done\n"
	// completionThin means that only holes have no checksums. Earlier versions don't know holes, and then store the zeros.
	completionThin = "done except for holes\n"
)

// moment is the time of an event. It stays correct when the clock of the host jumps, as often after its start.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) setNow() {
	m.at.Store(new(time.Now()))
}

// isWithin reports whether the event happened less than some time ago.
func (m *moment) isWithin(t time.Duration) bool {
	at := m.at.Load()
	return at != nil && time.Since(*at) < t
}

// activity counts the running requests of guests, so that background work can yield.
type activity struct {
	running atomic.Int64
	ended   moment // the last one
}

func (a *activity) begin() { a.running.Add(1) }

func (a *activity) end() {
	a.ended.setNow()
	a.running.Add(-1)
}

// awaitQuiet waits until guests have sent no requests for some time.
func (a *activity) awaitQuiet(ctx context.Context, quiet time.Duration) error {
	for a.running.Load() > 0 || a.ended.isWithin(quiet) {
		if err := pause.For(ctx, max(quiet, time.Millisecond)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Complete starts to fetch all missing blocks in the background. Requests of guests have priority.
// After a restart of the process, the completion continues. The call that starts the completion also
// announces a boot to the nodes.
func (d *Disk) Complete() { d.startCompletion(true) }

func (d *Disk) startCompletion(isForNewGuest bool) {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	if !d.completing {
		if isForNewGuest {
			d.history.announced.setNow()
		}
		d.completing = true
		pause.Wake(d.incomplete)
	}
}

// keepComplete stores all blocks after each wake of d.incomplete, until the disk closes.
func (d *Disk) keepComplete() {
	for pause.Until(d.ctx, d.incomplete) == nil {
		if !d.isCompleting() {
			continue
		}
		err := d.storeAll()
		if err != nil && !errors.Is(err, errStopped) {
			d.warn("the disk can't be completed", err)
			d.completionError.set(err)
		}
		d.store.mu.Lock()
		isComplete := err == nil && d.completing && len(d.incomplete) == 0
		d.complete.Store(isComplete)
		d.store.mu.Unlock()
		if isComplete {
			d.store.config.Log.Info("a disk is complete, so its guests need no node", "image", d.image.ID)
		}
	}
}

// noteLoss makes the completion fetch dropped blocks again.
func (d *Disk) noteLoss() {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	d.complete.Store(false)
	pause.Wake(d.incomplete)
}

// loadCompletion continues the completion of the last process.
func (d *Disk) loadCompletion() {
	b, err := os.ReadFile(d.completionPath())
	switch {
	case errors.Is(err, os.ErrNotExist):
	case string(b) == completionDone, string(b) == completionThin && d.file.holes.Load() != nil:
		d.store.mu.Lock()
		d.completing = true
		d.store.mu.Unlock()
		d.complete.Store(true)
	default:
		d.startCompletion(false)
	}
}

func (d *Disk) completionPath() string {
	return filepath.Join(d.store.folder(d.name), completionFile)
}

// StopCompletion ends the background completion of a disk. It returns false if the disk has users.
func (s *Store) StopCompletion(name string) bool {
	s.mu.Lock()
	d := s.disks[name]
	s.mu.Unlock()
	return d == nil || d.complete.Load() || d.stopCompletion()
}

// stopCompletion forgets that Complete was called. It returns false if the disk has users.
func (d *Disk) stopCompletion() bool {
	d.store.mu.Lock()
	unused := d.users == 0 && d.deleted == nil
	d.completing = d.completing && !unused
	d.store.mu.Unlock()
	if unused {
		d.removeCompletionFile()
	}
	return unused
}

func (d *Disk) removeCompletionFile() {
	if err := os.Remove(d.completionPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
		d.warn("the disk is not marked as incomplete", err)
	}
}

func (d *Disk) isCompleting() bool {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	return d.completing
}

// errStopped means that stopCompletion was called.
var errStopped = errors.New("the completion was stopped")

// storeAll verifies the stored blocks and fetches the missing ones, in the order of the disk.
func (d *Disk) storeAll() error {
	if err := os.WriteFile(d.completionPath(), []byte(completionStarted), 0o600); err != nil {
		d.warn("the completion will not continue after a restart", err)
	}
	d.startNodesEarly()
	d.awaitHoles(d.ctx)
	var missing []uint32
	for first, end := uint32(0), uint32(0); first < d.file.blocks(); first = end {
		var isHole bool
		if end, isHole = d.file.holes.Load().Find(first); isHole {
			continue
		}
		end = min(end, first+blocksPerStep, d.file.blocks())
		if err := d.file.dropDamaged(first, end); err != nil {
			return err
		}
		missing = append(missing, d.file.listMissing(first, end)...)
		if len(missing) < blocksPerStep {
			continue // blocks between holes travel together
		}
		if err := d.storeMissing(missing); err != nil {
			return err
		}
		missing = missing[:0]
		d.askForHoles()
	}
	if err := d.storeMissing(missing); err != nil {
		return err
	}
	if err := d.file.sync(); err != nil {
		return err
	}
	done := completionDone
	if d.file.holes.Load() != nil {
		done = completionThin
	}
	if err := renameio.WriteFile(d.completionPath(), []byte(done), 0o600); err != nil {
		return err
	}
	if !d.isCompleting() {
		d.removeCompletionFile()
		return errStopped
	}
	return nil
}

// storeMissing fetches blocks until all of them are stored.
func (d *Disk) storeMissing(blocks []uint32) error {
	for before := 0; ; before = len(blocks) {
		blocks = slices.DeleteFunc(blocks, func(b uint32) bool { return len(d.file.listMissing(b, b+1)) == 0 })
		if len(blocks) == 0 {
			return nil
		}
		isRetry := len(blocks) == before
		if isRetry { // the blocks can be in the requests of reads, which can hang
			_ = pause.For(d.ctx, quietTime)
		}
		if !d.isCompleting() {
			return errStopped
		}
		if err := d.awaitSpace(); err != nil {
			return err
		}
		err := d.completeStep(blocks, isRetry)
		d.completionError.set(err)
		if errors.Is(err, ErrDamaged) {
			return err
		} else if err != nil {
			_ = pause.For(d.ctx, completionRetry)
		} else if err := d.store.reads.awaitQuiet(d.ctx, quietTime); err != nil {
			return err
		}
	}
}

// completeStep fetches blocks, one disk of the host at a time. A retry does not count, because it can hang again.
func (d *Disk) completeStep(blocks []uint32, isRetry bool) error {
	s := d.store
	if !isRetry {
		select {
		case s.completion <- struct{}{}:
			defer func() { <-s.completion }()
		case <-d.ctx.Done():
			return context.Cause(d.ctx)
		}
	}
	if rate := s.config.CompletionRate; rate > 0 {
		blocks = blocks[:min(int64(len(blocks)), max(1, rate/(imageapi.BlockSize/stepSeconds)))]
	}
	return d.fetchAhead(blocks, func(ctx context.Context, data []byte) error {
		if !isZero(data) {
			if err := s.completionRate.WaitN(ctx, len(data)); err != nil {
				return err
			}
		}
		return s.reads.awaitQuiet(ctx, quietTime)
	})
}

// awaitSpace waits until the folder has space for blocks that no guest needs now.
func (d *Disk) awaitSpace() error {
	for {
		lack := d.store.checkSpace()
		if lack == nil {
			return d.ctx.Err()
		}
		d.completionError.set(lack)
		pause.Wake(d.store.nearlyFull)
		if err := pause.For(d.ctx, fullTime); err != nil {
			return err
		}
		d.completionError.set(nil)
	}
}

func (s *Store) checkSpace() error {
	switch {
	case isNearlyFull(s.config.Folder):
		return errNoSpace
	case s.isAbove(highMark):
		return errNearLimit
	case !s.canStore():
		return errCantWrite
	}
	return nil
}

// reserved is the part of a file system that stays free for guests: a twentieth. Tests change it.
var reserved = uint64(20)

// isNearlyFull reports whether a file system has less free space.
func isNearlyFull(folder string) bool {
	var s unix.Statfs_t
	return unix.Statfs(folder, &s) == nil && s.Bavail < s.Blocks/reserved
}
