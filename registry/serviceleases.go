package registry

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// ServiceLease is the permission to run a service that runs on one node of the cluster.
type ServiceLease struct {
	Service string
	Fence   int64 // increases with each lease of the service
}

// ServiceState describes such a service, by the clock of this node.
type ServiceState struct {
	Node    string // name of the node with the last lease
	Running bool
	Paused  bool
	NextRun time.Time // a time in the past means that the service is due
	LastRun time.Time // end of the last run; zero: the service has never run
	ServiceResult
}

// ServiceResult is the result of one run of a service.
type ServiceResult struct {
	Took   time.Duration
	Report Report
	Error  string // "": the run was successful
}

// ServiceLeases stores the leases and results of such services, by the clock of the database.
type ServiceLeases interface {
	// ClaimService returns a lease if the service is due (with now, always), not paused, and has no other lease.
	ClaimService(ctx context.Context, name, node string, hold time.Duration, now bool) (l ServiceLease, ok bool, err error)
	// RenewService extends the lease. It returns false if the service is paused, or another node has the lease.
	RenewService(ctx context.Context, l ServiceLease, hold time.Duration) (bool, error)
	// FinishService ends the lease, unless another node has it, and stores the result. The service is due after wait.
	FinishService(ctx context.Context, l ServiceLease, r ServiceResult, wait time.Duration) error
	// PauseService pauses or resumes the service on all nodes.
	PauseService(ctx context.Context, name string, paused bool) error
	// ServiceState returns the zero value if no node has run the service yet.
	ServiceState(ctx context.Context, name string) (ServiceState, error)
}

// ErrLeaseLost is the error of a write by a service that another node has taken over.
var ErrLeaseLost = errors.New("another node has taken over the service")

type serviceLeaseKey struct{}

// WithServiceLease returns a context for the work of a service. If there is a newer lease, each write of the registry
// fails with ErrLeaseLost. So a node that was suspended changes nothing later.
func WithServiceLease(ctx context.Context, l ServiceLease) context.Context {
	return context.WithValue(ctx, serviceLeaseKey{}, l)
}

// ServiceLeaseOf returns the lease in a context, or ok=false.
func ServiceLeaseOf(ctx context.Context) (l ServiceLease, ok bool) {
	l, ok = ctx.Value(serviceLeaseKey{}).(ServiceLease)
	return l, ok
}

// Report counts the results of one run of a periodic service.
type Report struct {
	Seen int `json:"seen"` // items found
	Done int `json:"done"` // items completed
	Kept int `json:"left"` // items left for a later run
	// Bytes is the data that was copied; 0 for services that copy none.
	Bytes int64 `json:"bytes,omitempty"`
}

// Add adds the counts of a part of the run.
func (r *Report) Add(part Report) {
	r.Seen, r.Done, r.Kept = r.Seen+part.Seen, r.Done+part.Done, r.Kept+part.Kept
}

// Count adds an item, which is completed or left for a later run.
func (r *Report) Count(done bool) {
	r.Seen++
	if done {
		r.Done++
	} else {
		r.Kept++
	}
}

// LogValue returns the counts as one log group.
func (r Report) LogValue() slog.Value {
	return slog.GroupValue(slog.Int("seen", r.Seen), slog.Int("done", r.Done), slog.Int("kept", r.Kept))
}
