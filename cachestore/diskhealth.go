package cachestore

import (
	"errors"
	"log/slog"
	"sync"
	"time"
)

// failureMemory is long enough that a disk which accepts only small files stays failing between the writes of a busy node.
const failureMemory = time.Minute

var errStalled = errors.New("the write takes too long")

// diskHealth decides whether chunks are written to disk. After an error it allows one write
// in each probeInterval until a write succeeds. The disk tier logs its own errors; diskHealth
// logs only that the disk is too slow.
type diskHealth struct {
	log      *slog.Logger
	onChange func(down bool) // called without the lock

	mu        sync.Mutex
	down      bool
	slow      bool // logged as too slow
	nextProbe time.Time
}

// canTry reports whether a write is allowed now.
func (h *diskHealth) canTry() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.down || !time.Now().Before(h.nextProbe)
}

// beginTry is canTry for a write that follows. On a failing disk it delays the next probe.
func (h *diskHealth) beginTry() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.down {
		return true
	}
	now := time.Now()
	if now.Before(h.nextProbe) {
		return false
	}
	h.nextProbe = now.Add(probeInterval)
	return true
}

// forgetOldFailure ends a failure that no write has repeated for failureMemory, because an idle node writes nothing. The
// caller knows that the disk accepts a small file.
func (h *diskHealth) forgetOldFailure() {
	h.mu.Lock()
	old := h.down && !h.slow && time.Since(h.nextProbe) > failureMemory
	h.mu.Unlock()
	if old {
		h.recordResult(nil)
	}
}

// recordResult records the result of a write.
func (h *diskHealth) recordResult(err error) {
	h.mu.Lock()
	wasDown, wasSlow := h.down, h.slow
	h.down = err != nil
	h.slow = h.down && (wasSlow || errors.Is(err, errStalled))
	if h.down {
		h.nextProbe = time.Now().Add(probeInterval)
	}
	h.mu.Unlock()
	switch {
	case !wasSlow && errors.Is(err, errStalled):
		h.log.Warn("the cache disk is too slow: new chunks are not written to it until it recovers")
	case err == nil && wasSlow:
		h.log.Info("the cache disk is fast enough again")
	}
	if down := err != nil; down != wasDown {
		h.onChange(down)
	}
}
