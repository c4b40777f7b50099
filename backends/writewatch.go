package backends

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

// Refusal is the reason why a store that answers reads takes no data. It is a label in metrics.
type Refusal string

// Values of Refusal. A store that takes data has "".
const (
	RefusalFull     Refusal = "full"
	RefusalReadOnly Refusal = "read_only"
	RefusalUnknown  Refusal = "unknown" // for example, Swift answers 503 if its disks are full
)

// RefusalOf returns the reason that the error of a write names.
func RefusalOf(err error) Refusal {
	switch {
	//mutate:replace TestLimitOfOneUploadIsNoRefusal , errors.Is(err, ErrOverLimit) =>
	case err == nil, errors.Is(err, ErrOverLimit):
		return ""
	case errors.Is(err, ErrFull):
		return RefusalFull
	case errors.Is(err, ErrNotWritable):
		return RefusalReadOnly
	}
	return RefusalUnknown
}

// WriteHealth says whether a store takes data.
type WriteHealth struct {
	Refusal     Refusal
	Fails       bool       // the test object meets another error, such as a refused key or an outage
	Fault       dial.Fault // why it fails
	HasSpace    bool       // the store has told Free and Total
	Free, Total int64      // bytes
}

// IsNearlyFull reports whether less than a tenth is free. The alert GlimpseStoreNearlyFull has the same limit.
func (h WriteHealth) IsNearlyFull() bool { return h.HasSpace && float64(h.Free)/float64(h.Total) < 0.1 }

const (
	writeWatchInterval = 10 * time.Second
	questionTimeout    = 10 * time.Second // for a request without data
	shortFault         = 3 * time.Second  // an unexplained failure must last longer
	// Keystone can lock an account after some logins with a wrong password.
	refusedQuestionPause = 10 * time.Minute

	// A store is full if a test object does not fit. The object is larger if the store can't warn before.
	testSizeWithSpace = 4 << 20
	maxTestSize       = 16 << 20
)

// WriteWatch finds out whether a store takes data. A nil WriteWatch finds nothing.
//
// A failed upload is only a suspicion, because a user can announce any size. The watch then writes a test object, and repeats
// the test until the store takes the object. A store with free space and without failed uploads gets no test objects.
// A trial writes none, and judges only by the free space.
type WriteWatch struct {
	store  Store
	log    *slog.Logger
	health atomic.Pointer[WriteHealth]
	failed atomic.Int64 // size of the last failed upload since the last round; 0: none

	// Only Run uses these fields.
	testSize     int64     // 0: no test is needed
	nextQuestion time.Time // for the free space
}

// NewWriteWatch returns the watch for a store that should take uploads.
func NewWriteWatch(s Store, log *slog.Logger) *WriteWatch {
	w := &WriteWatch{store: WithoutRetries(s), log: log}
	w.health.Store(&WriteHealth{})
	return w
}

// Note receives the result of Create or of a Writer's call, for an upload of size bytes (-1: unknown).
func (w *WriteWatch) Note(err error, size int64) {
	if w == nil || RefusalOf(err) == "" || errors.Is(err, context.Canceled) || errors.Is(err, ErrExists) {
		return
	}
	if size <= 0 {
		size = maxTestSize
	}
	w.failed.Store(size)
}

// Health returns the result of the last round.
func (w *WriteWatch) Health() WriteHealth {
	if w == nil {
		return WriteHealth{}
	}
	return *w.health.Load()
}

// Run watches the store until ctx ends. Unless the store is near, it gets requests only after a failed upload, and may be out of reach.
func (w *WriteWatch) Run(ctx context.Context, isNear bool) {
	_, needsToken := AsTenantStore(w.store)
	for {
		var h WriteHealth
		if isNear && !time.Now().Before(w.nextQuestion) {
			h = w.readSpace(ctx)
		}
		var cause error
		h.Refusal, cause = w.findRefusal(ctx, h)
		//mutate:false TestOutageIsNoRefusal
		h.Fails = isNear && !needsToken && h.Refusal == "" && RefusalOf(cause) != "" && !errors.Is(cause, ErrVacant)
		if h.Fails {
			h.Fault = dial.Explain(cause)
		} else if h.Refusal == "" {
			w.testSize = 0
		}
		if ctx.Err() == nil {
			w.logChange(*w.health.Swap(&h), h, cause)
		}
		if pause.For(ctx, writeWatchInterval) != nil {
			return
		}
	}
}

func (w *WriteWatch) readSpace(ctx context.Context) WriteHealth {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	free, total, err := Space(ctx, w.store)
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrUnavailable) && !errors.Is(err, errors.ErrUnsupported) {
		w.nextQuestion = time.Now().Add(refusedQuestionPause)
	}
	return WriteHealth{HasSpace: err == nil && total > 0, Free: free, Total: total}
}

// findRefusal tests the store if there is a reason.
func (w *WriteWatch) findRefusal(ctx context.Context, space WriteHealth) (Refusal, error) {
	size := min(max(w.testSize, w.failed.Swap(0)), maxTestSize)
	if space.HasSpace && size > testSizeWithSpace || space.IsNearlyFull() && space.Free < testSizeWithSpace {
		size = testSizeWithSpace
	}
	//mutate:false TestTrialWritesNoTestObject
	if KeepsData(w.store) {
		if size > 0 && space.HasSpace && space.Free < size {
			return RefusalFull, ErrFull
		}
		return "", nil
	}
	if size == 0 {
		return "", nil
	}
	confirmAt := time.Now().Add(shortFault)
	answers, err := writeTestObject(ctx, w.store, size, w.log)
	isNew := w.testSize == 0 && RefusalOf(err) == RefusalUnknown
	if wait := time.Until(confirmAt); isNew && wait > 0 && pause.For(ctx, wait) == nil {
		answers, err = writeTestObject(ctx, w.store, size, w.log)
	}
	refusal := RefusalOf(err)
	//mutate:false TestOutageIsNoRefusal
	if refusal == RefusalUnknown && !answers { // an outage is a problem of its own, and says nothing about writes
		refusal = w.Health().Refusal
	}
	w.testSize = size
	return refusal, err
}

func (w *WriteWatch) logChange(before, now WriteHealth, cause error) {
	switch now.Refusal {
	case before.Refusal:
	case "":
		w.log.Info("the store takes data again")
	default:
		w.log.Error("the store takes no data, so uploads fail", "reason", string(now.Refusal), "error", cause)
	}
	if now.Refusal == "" && now.IsNearlyFull() && !before.IsNearlyFull() {
		w.log.Warn("the store is nearly full", "free_bytes", now.Free, "size_bytes", now.Total)
	}
}
