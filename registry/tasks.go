package registry

import (
	"context"
	"maps"
	"strings"
	"time"

	"glimpse/registry/image"
)

// TaskStatus is the status of a task.
type TaskStatus string

// The statuses of a task.
const (
	TaskPending    TaskStatus = "pending"
	TaskProcessing TaskStatus = "processing"
	TaskSuccess    TaskStatus = "success"
	TaskFailure    TaskStatus = "failure"
)

// The types of tasks.
const (
	TaskImageImport = "api_image_import" // import of an existing image
	TaskImport      = "import"           // import through the tasks API, which creates the image
	TaskLocation    = "location_import"  // a Glance hashes the data of a new location
)

// Ended reports whether the task has ended.
func (s TaskStatus) Ended() bool { return s == TaskSuccess || s == TaskFailure }

// Task is a task of the Image API. Glance's tables store it.
type Task struct {
	ID, Type                          string
	Status                            TaskStatus
	Owner, ImageID, UserID, RequestID string
	Input, Result                     map[string]any // JSON; Input never holds a token or a password
	Message                           string
	CreatedAt, UpdatedAt              time.Time
	ExpiresAt                         *time.Time // set when the task ends
}

// HideQueries replaces the queries of URLs in a task. They can be signatures, and all members of the project see the
// task.
func HideQueries(input any) any {
	switch v := input.(type) {
	case map[string]any:
		shown := maps.Clone(v)
		for name := range shown {
			shown[name] = HideQueries(v[name])
		}
		return shown
	case string:
		if at, _, found := strings.Cut(v, "?"); found && strings.Contains(at, "://") {
			return at + "?***"
		}
	}
	return input
}

// TaskQuery selects one page of tasks. The zero value of a field means no filter.
type TaskQuery struct {
	Owner, Type string
	Status      TaskStatus
	ImageID     string
	Marker      string // id of the last task of the previous page
	Limit       int
	SortKey     string // id, type, status, created_at, updated_at or expires_at; "": created_at
	Ascending   bool
}

// TaskRun is a task on a node of Glimpse, which must renew its lease. Otherwise another node claims the task.
type TaskRun struct {
	Task
	Lease string // token of the lease, random; it changes when another node claims the task
	Node  string // the only node that can run the task; "": all
	// Staged is the token of the imported upload, or "".
	Staged     string
	Roles      []string // of the user
	NeedsToken bool     // the task needs the token of its user, which is never stored, so no other node can continue it
	Attempts   int      // number of nodes that have run the task and not released it
	Resumed    bool     // the task was parked before this claim; see ImportTask
	// Preempted is the task that had the outdated lock of the image, or nil. If a Glance has not ended that task, StartTask
	// stores its failure, with Message and ExpiresAt.
	Preempted *Task
}

// TaskLease names one run of a task.
type TaskLease struct{ Task, Lease string }

type taskLeaseKey struct{}

// WithTaskLease returns a context for one run of a task. After another node has claimed the task, the registry answers
// Gone when this run begins an upload or completes an import. So a late run can't replace the upload of its successor.
func WithTaskLease(ctx context.Context, l TaskLease) context.Context {
	return context.WithValue(ctx, taskLeaseKey{}, l)
}

// TaskLeaseOf returns the lease in a context, or an empty one.
func TaskLeaseOf(ctx context.Context) TaskLease {
	l, _ := ctx.Value(taskLeaseKey{}).(TaskLease)
	return l
}

// Tasks stores the tasks. Leases use the clock of the database.
type Tasks interface {
	// Task returns one task, or NotFound.
	Task(ctx context.Context, id string) (Task, error)
	// Tasks returns one page without expired tasks. The error is NotFound for an unknown Marker, and Invalid for a
	// SortKey.
	Tasks(ctx context.Context, q TaskQuery) ([]Task, error)
	// StartTask stores a new task and changes its image with fn in one transaction, as in Images.Update. If r.Staged
	// is set, fn must add its object as a location; if there is none, the error is Conflict. An ended task gets no
	// lease. Without hold, any node can claim the task. If the error is Unavailable, the task may exist, with the
	// returned lease.
	StartTask(ctx context.Context, r TaskRun, hold bool, fn func(*image.Image, StagedUpload) error) (TaskRun, image.Image, error)
	// ClaimTask returns the task with the oldest expired lease that accept does not leave to other nodes. It considers the
	// tasks whose Node is "" or one of nodes.
	ClaimTask(ctx context.Context, nodes []string, accept func(TaskRun) bool) (r TaskRun, ok bool, err error)
	// RenewTask extends the lease and stores the message. It returns Gone if it is lost, and NotFound if the image is
	// deleted.
	RenewTask(ctx context.Context, r TaskRun, message string) error
	// ReleaseTask ends the lease, so that another node can claim the task at once.
	ReleaseTask(ctx context.Context, r TaskRun) error
	// EndTask stores Status, Message, Result and ExpiresAt of r, hides queries, and calls fn as UpdateImports does, in one
	// transaction. fn no longer sees the task. The reaper deletes the data of locations that fn removes. It returns Gone
	// if another node has claimed the task.
	EndTask(ctx context.Context, r TaskRun, fn func(*Imports) error) (image.Image, error)
}
