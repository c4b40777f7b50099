package delegate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
)

// answer declines a question, unless Accepted is set.
type answer struct {
	Accepted, OtherSettings bool `json:",omitzero"`

	Result  payload  `json:",omitzero"`
	Refusal *refusal `json:",omitzero"`
	Failed  bool     `json:",omitzero"` // the cause stays on the delegate, because it may contain a secret
}

// refusal is an error that the caller would get too.
type refusal struct {
	Kind    image.Kind
	Message string
	Errors  []int // positions in Operation.Errors
}

func (r *refusal) toError(known []error) error {
	var causes []error
	for i, err := range known {
		if slices.Contains(r.Errors, i) {
			causes = append(causes, err)
		}
	}
	return image.Wrap(r.Kind, errors.Join(causes...), r.Message)
}

// handler returns the answer to a call, or the reason why the operation has failed.
type handler func(context.Context, payload) (answer, error)

// Answer answers Config.Ask. The transport must have proved the id of the sender.
func (s *Service) Answer(ctx context.Context, sender string, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil || len(q.ID) > 32 {
		return nil, errors.New("delegate: the question is invalid")
	}
	return json.Marshal(s.answer(ctx, sender, q))
}

func (s *Service) answer(ctx context.Context, sender string, q question) answer {
	s.mu.Lock()
	handle := s.handlers[q.Operation]
	s.mu.Unlock()
	switch isReadOnly, _ := s.cfg.Database.ReadOnly(); {
	//mutate:replace TestOnlyFarMembersOfOneDatabaseDelegate isReadOnly => isReadOnly && false
	case isReadOnly: // another node may reach the primary
		return answer{}
	//mutate:false TestOnlyFarMembersOfOneDatabaseDelegate
	case q.Version != s.cfg.Version || q.Operation != "" && handle == nil:
		return answer{}
	//mutate:false TestOnlyFarMembersOfOneDatabaseDelegate
	case handle == nil && s.cfg.Database.RoundTrip() >= min(nearTrip, q.RoundTrip/3):
		return answer{}
	//mutate:false TestOnlyFarMembersOfOneDatabaseDelegate
	case !s.mayCall(ctx, sender, q):
		return answer{}
	//mutate:false TestDelegateResignsAfterDatabaseHasMoved
	case s.cfg.Database.RoundTrip() >= max(nearTrip, q.RoundTrip/3): // the database has moved; a busy moment ends no delegation
		return answer{}
	//mutate:false TestOnlyFarMembersOfOneDatabaseDelegate
	case q.Settings != s.cfg.Settings:
		return answer{OtherSettings: true}
	case handle == nil:
		return answer{Accepted: true}
	}
	a, err := handle(registry.WithCall(ctx, registry.Call{ID: q.ID, Run: rand.Text(), Node: sender}), q.Arguments)
	if err != nil {
		s.cfg.Log.DebugContext(ctx, "an operation for another node has failed", "operation", q.Operation, "node", sender, "error", err)
	}
	a.Accepted, a.Failed = true, err != nil
	return a
}

// mayCall reports whether the sender is a member with the same database, and this node does not leave. A node has a new epoch after
// each start. So if a node has moved to a copy of the database, the other database lacks its epoch.
func (s *Service) mayCall(ctx context.Context, sender string, q question) bool {
	//mutate:replace TestOnlyFarMembersOfOneDatabaseDelegate q.ToEpoch != s.cfg.Epoch() => false
	//mutate:replace TestOnlyFarMembersOfOneDatabaseDelegate !s.cfg.IsMember(sender) => false
	if q.ToEpoch != s.cfg.Epoch() || !s.cfg.IsMember(sender) {
		return false
	}
	nodes, _ := s.cfg.Database.LiveNodes(ctx) // after an error, the sender is missing
	//mutate:replace TestOnlyFarMembersOfOneDatabaseDelegate && n.Epoch == q.FromEpoch =>
	isSender := func(n registry.NodeRow) bool { return n.ID == sender && n.Epoch == q.FromEpoch }
	isStaying := func(n registry.NodeRow) bool { return n.ID == s.cfg.Self && n.State != "draining" }
	return slices.ContainsFunc(nodes, isSender) && slices.ContainsFunc(nodes, isStaying)
}

func (op Operation[Q, A]) answer(ctx context.Context, p payload) (a answer, err error) {
	var args arguments[Q]
	if err := p.unpack(&args); err != nil {
		return a, err
	}
	ctx = registry.WithTaskLease(registry.WithUploadRequest(ctx, args.Upload), args.Task)
	//mutate:false TestFenceOfCallerCounts
	if args.Lease.Service != "" {
		ctx = registry.WithServiceLease(ctx, args.Lease)
	}
	if args.Bulk {
		ctx = registry.WithBulkDeletion(ctx)
	}
	result, err := op.Run(ctx, args.Value)
	if err == nil {
		a.Result, _ = pack(result)
		return a, nil
	}
	known, ok := errors.AsType[*image.Error](err)
	if !ok || known.Kind == image.Internal || known.Kind == image.Unavailable {
		return a, err
	}
	a.Refusal = &refusal{Kind: known.Kind, Message: known.Msg}
	for i, wanted := range op.Errors {
		if errors.Is(err, wanted) {
			a.Refusal.Errors = append(a.Refusal.Errors, i)
		}
	}
	return a, nil
}
