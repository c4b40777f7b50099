package node

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"
)

// deletionPause is the last known reason why the node deletes no stored data. It is only for operators, and permits nothing.
type deletionPause struct {
	last   atomic.Pointer[error]
	runner atomic.Pointer[periodic.Runner] // nil during the start
}

func (p *deletionPause) reason() error {
	if err := p.last.Load(); err != nil {
		return *err
	}
	return nil
}

// note returns true if the node has a new reason. An outage of the database changes nothing.
func (p *deletionPause) note(result error) (isNew bool) {
	switch {
	case result == nil, errors.Is(result, registry.ErrUnconfirmed):
		p.last.Store(nil)
	case errors.Is(result, registry.ErrPaused) && !errors.Is(result, p.reason()):
		p.last.Store(&result)
		return true
	}
	return false
}

// joinOwners adds the node to the list of the nodes that may delete stored data; see docs/deletion.md.
func (n *Node) joinOwners(ctx context.Context) error {
	if n.config.Registry.Upstream != "" {
		return nil // the database has no images
	}
	if err := n.db.Owners.Join(ctx, n.id); err != nil && n.offline == nil { // see completeStart
		return err
	}
	n.onClose(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
		defer cancel()
		if err := n.db.Owners.Leave(ctx); err != nil {
			n.log.WarnContext(ctx, "could not tell the database that this node stops", "error", err)
		}
		return nil
	})
	if n.config.Trial {
		n.notePause(ctx, registry.ErrTrial)
	}
	n.inBackground(n.attend)
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, opsapi.QuestionsPath, func(context.Context, struct{}) (any, error) {
			n.db.Questions.NoteQuestion()
			return struct{}{}, nil
		})
	})
	return nil
}

// attend keeps the node in the list. At the end of a pause, the node catches up with the deletions at once.
func (n *Node) attend(ctx context.Context) {
	for wasPaused := false; pause.For(ctx, registry.AttendInterval) == nil; {
		result := n.db.Owners.Attend(ctx)
		n.notePause(ctx, result)
		if runner := n.health.deletionPause.runner.Load(); wasPaused && result == nil && runner != nil {
			runner.Retry("reaper")
			runner.Retry("scrubber")
		}
		wasPaused = result != nil && (wasPaused || errors.Is(result, registry.ErrPaused))
	}
}

func (n *Node) notePause(ctx context.Context, result error) {
	if n.health.deletionPause.note(result) {
		n.log.WarnContext(ctx, "this node deletes no stored data", "reason", result)
	}
}

// idleInTrial wraps a service that only deletes stored data. In a trial, the refusal is no failure.
func idleInTrial(s periodic.Service) periodic.Service {
	pass := s.Pass
	s.Pass = func(ctx context.Context) (registry.Report, error) {
		r, err := pass(ctx)
		if errors.Is(err, registry.ErrTrial) {
			err = nil
		}
		return r, err
	}
	return s
}
