package registry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/registry/image"
)

const (
	// maxWaiting limits the kept uploads that a run looks past.
	maxWaiting = 100_000
	// After a minute, an upload pauses for half of its further waiting time, up to maxReapPause.
	reapPatience = time.Minute
	maxReapPause = 30 * time.Minute
)

// waitingUpload is an upload that a run of the reaper has kept. A restart forgets it, and so tries a new configuration
// at once.
type waitingUpload struct {
	imageID, store string
	since, next    time.Time
	// rank grows with each attempt, and faster with failures. The lowest rank comes first, so that neither many
	// nor silent objects keep a run from the others.
	rank int
	err  error // of the last attempt
}

// after returns the state after an attempt that has kept the upload.
func (w waitingUpload) after(up Upload, err error) waitingUpload {
	now := time.Now()
	w.imageID, w.store, w.since = up.ImageID, up.Store, cmp.Or(w.since, now)
	if w.rank++; errors.Is(err, errSkipped) {
		return w
	}
	w.rank++
	w.err = err
	// An outage says nothing about the object, and costs a run only a few attempts.
	if image.KindOf(err) != image.Unavailable || w.doubt() != nil {
		w.next = now.Add(min((now.Sub(w.since)-reapPatience)/2, maxReapPause))
	}
	return w
}

func (w waitingUpload) doubt() *DoubtError {
	d, _ := errors.AsType[*DoubtError](w.err)
	return d
}

// hasFailed is false for an object in use and for a doubt. Both can last for months.
func (w waitingUpload) hasFailed() bool {
	return w.err != nil && w.doubt() == nil && image.KindOf(w.err) != image.Conflict
}

// DoubtfulDeletion is a deletion that waits for a proof.
type DoubtfulDeletion struct {
	ImageID, Store string
	Doubt          *DoubtError
}

// Doubts returns the doubtful deletions of the last run, in the order of their images.
func (r *Reaper) Doubts() (all []DoubtfulDeletion) {
	for _, w := range r.lastWaiting() {
		if d := w.doubt(); d != nil {
			all = append(all, DoubtfulDeletion{w.imageID, w.store, d})
		}
	}
	slices.SortFunc(all, func(a, b DoubtfulDeletion) int { return cmp.Compare(a.ImageID, b.ImageID) })
	return all
}

// FindObstacle returns the error of a deletion that waits for the given cause, or nil.
func (r *Reaper) FindObstacle(cause error) error {
	for _, w := range r.lastWaiting() {
		if errors.Is(w.err, cause) && w.doubt() == nil {
			return fmt.Errorf("reaper: image %s, store %s: %w", w.imageID, w.store, w.err)
		}
	}
	return nil
}

// EndPauses makes the next run try the uploads that pause.
func (r *Reaper) EndPauses() { r.pausesEnd.Store(true) }

func (r *Reaper) lastWaiting() map[string]waitingUpload {
	if last := r.waiting.Load(); last != nil {
		return *last
	}
	return nil
}
