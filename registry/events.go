package registry

import (
	"context"
	"time"

	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

// Event tells other services about a change or a download.
type Event struct {
	Row      int64 // position in the queue of a target; 0 for new events
	ID       string
	Type     string // for example image.update
	Priority string // INFO or ERROR
	Subject  string // what has changed, such as the id of the image
	Time     time.Time
	Payload  []byte // JSON
}

// EventSource builds the events of a change. They are stored in its transaction, so they exist exactly if it does.
type EventSource interface {
	// ImageChanged is called after a change of a record. before is nil for a new image.
	ImageChanged(before *image.Image, after image.Image) []Event
	// UploadBegun is called when an upload into a store has changed the status of the image.
	UploadBegun(m image.Image, store string) []Event
	// TaskChanged is called when a task has the status.
	TaskChanged(t Task, status TaskStatus) []Event
	// NamespaceChanged gets nil for a new (before) or deleted (after) namespace. Both contain the same parts.
	NamespaceChanged(before, after *metadef.Namespace) []Event
	// MemberChanged is called after a change; change is create, update or delete.
	MemberChanged(change string, m image.Member) []Event
}

// Events stores events until their delivery, in a queue for each target. Those of an image are in order.
type Events interface {
	// AddEvents adds events to the queues of all targets.
	AddEvents(ctx context.Context, events []Event) error
	// ClaimTarget makes a node the only one that delivers to the target, until hold has passed (0: at once). It
	// returns false if another node is.
	ClaimTarget(ctx context.Context, target, node string, hold time.Duration) (bool, error)
	// NextEvents returns the oldest events: at most n, and no more after maxBytes of payloads.
	// It omits the events with a subject in except.
	NextEvents(ctx context.Context, target string, n, maxBytes int, except ...string) ([]Event, error)
	// RemoveEvents removes delivered events from the queue of the target.
	RemoveEvents(ctx context.Context, target string, events []Event) error
	// TrimEvents drops the oldest events if the queue of the target has more than most.
	TrimEvents(ctx context.Context, target string, most int64) (queued, dropped int64, err error)
}
