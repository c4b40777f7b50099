package periodic

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// State says whether a service runs, waits or is paused.
type State string

// The states of a service.
const (
	Waiting State = "waiting"
	Running State = "running"
	Paused  State = "paused"
)

// Status describes a service to operators.
type Status struct {
	Name           string          `json:"name"`
	State          State           `json:"state"`
	OncePerCluster bool            `json:"once_per_cluster"`
	Required       bool            `json:"required"`          // it can't be paused
	Node           string          `json:"node,omitempty"`    // with OncePerCluster: the node of the last run
	LastRun        time.Time       `json:"last_run,omitzero"` // end of the last run; zero: none
	Took           time.Duration   `json:"took_ns"`
	Report         registry.Report `json:"report"`
	Error          string          `json:"error,omitempty"` // of the last run
	Err            error           `json:"-"`               // of the last run on this node, unless it was only stopped
	FailedBefore   bool            `json:"-"`               // the run before the last one had an Err
	NextRun        time.Time       `json:"next_run,omitzero"`
	Failures       int64           `json:"failures"` // failed runs on this node since its start
	Limits         Limits          `json:"limits"`   // on this node
}

// setResult stores the result of a run.
func (s *Status) setResult(o outcome) {
	s.FailedBefore = s.Err != nil
	s.LastRun, s.Took, s.Report, s.Error, s.Err = time.Now(), o.took, o.report, "", nil
	if o.err != nil {
		s.Error = o.err.Error()
	}
	if o.err != nil && !errors.Is(o.err, errStopped) {
		s.Failures++
		s.Err = o.err
	}
}

// LocalStatus describes the services of this node by name. Without I/O, it does not know the runs of other nodes.
func (r *Runner) LocalStatus() []Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]Status, 0, len(r.services))
	for _, sv := range r.services {
		all = append(all, sv.localStatus())
	}
	return all
}

func (sv *service) localStatus() Status {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	s := sv.status
	s.Limits = *sv.limiter.limits.Load()
	switch {
	case sv.paused:
		s.State = Paused
	case sv.stopPass != nil:
		s.State = Running
	default:
		s.State = Waiting
	}
	return s
}

// Status describes the services of this node, with runs of OncePerCluster on all nodes.
func (r *Runner) Status(ctx context.Context) []Status {
	all := r.LocalStatus()
	for i := range all {
		if all[i].OncePerCluster {
			r.loadClusterStatus(ctx, &all[i])
		}
	}
	return all
}

func (r *Runner) loadClusterStatus(ctx context.Context, s *Status) {
	c, err := r.config.Leases.ServiceState(ctx, s.Name)
	if err != nil {
		s.Error = err.Error()
		return
	}
	s.State, s.Node, s.LastRun, s.Took, s.Report, s.Error = Waiting, c.Node, c.LastRun, c.Took, c.Report, c.Error
	// The service may be due already. A node notices that at its next attempt.
	if c.NextRun.After(s.NextRun) {
		s.NextRun = c.NextRun
	}
	switch {
	case c.Running:
		s.State = Running
	case c.Paused:
		s.State = Paused
	}
}

// RunNow runs a service and returns its error, or nil if ctx ends before.
func (r *Runner) RunNow(ctx context.Context, name string) error {
	sv, err := r.find(name)
	if err != nil {
		return err
	}
	q, err := sv.requestRun()
	if err != nil {
		return err
	}
	select {
	case <-q.done:
		return q.err
	case <-sv.stopped:
		return errors.New("the node stops")
	case <-ctx.Done():
		return nil
	}
}

// Retry makes a service due now. Unlike after RunNow, the run does only what a periodic one would do.
func (r *Runner) Retry(name string) {
	if sv, err := r.find(name); err == nil {
		pause.Wake(sv.retry)
	}
}

// Pause stops the current run of a service until Resume: on all nodes with OncePerCluster, and else on this node
// until it stops.
func (r *Runner) Pause(ctx context.Context, name string) error {
	sv, err := r.find(name)
	switch {
	case err != nil:
		return err
	case sv.Required:
		return errors.New("the service can't be paused, because other nodes depend on it")
	}
	return r.setPaused(ctx, sv, true)
}

// Resume ends the pause of a service.
func (r *Runner) Resume(ctx context.Context, name string) error {
	sv, err := r.find(name)
	if err != nil {
		return err
	}
	return r.setPaused(ctx, sv, false)
}

func (r *Runner) setPaused(ctx context.Context, sv *service, paused bool) error {
	if sv.OncePerCluster {
		return r.config.Leases.PauseService(ctx, sv.Name, paused) // a running node notices it when it renews its lease
	}
	sv.setPaused(paused)
	return nil
}

// find returns the service with this name.
func (r *Runner) find(name string) (*service, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	for _, sv := range r.services {
		if sv.Name == name {
			return sv, nil
		}
		names = append(names, sv.Name)
	}
	return nil, fmt.Errorf("this node has no service with this name; its services are %s", strings.Join(names, ", "))
}
