package delegate

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

// callTime is longer than the wait of a transaction for its locks.
const callTime = time.Minute

// Operation is a function that a delegate can run. Q and A contain only exported fields with data.
type Operation[Q, A any] struct {
	Name string
	// Run runs on the delegate or on the caller. After an Internal or Unavailable error of the delegate, the caller runs it again.
	Run func(context.Context, Q) (A, error)
	// Errors are the values that callers look for with errors.Is. Other errors keep only their kind and their message.
	Errors []error
	// Repeatable says that a second or a late run does no harm. The database then needs no row for the call.
	Repeatable bool
	// Recover returns the result of a call that has committed, and whose answer is lost. Recover runs on the caller.
	// A record may then contain later changes. nil: the outcome stays unknown.
	Recover func(ctx context.Context, callID string, q Q) (A, error)

	// confirm replaces the answer of a delegate. May be nil.
	confirm func(ctx context.Context, callID string, a A) (A, error)
}

// Define returns a function that runs the operation on the delegate if there is one, and else on this node. In the answer of
// a delegate, URLs that may have credentials are empty; see Complete.
func (s *Service) Define[Q, A any](op Operation[Q, A]) func(context.Context, Q) (A, error) {
	if s == nil {
		return op.Run
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[op.Name] = op.answer
	return func(ctx context.Context, q Q) (A, error) {
		if n := s.find(ctx); n != nil {
			if a, err := op.call(ctx, s, n, q); !errors.Is(err, errNotRun) {
				return a, err
			}
		}
		return op.Run(ctx, q)
	}
}

// errNotRun says that the caller may run the operation itself.
var errNotRun = errors.New("the delegate has not run the operation")

// question is a call, or without an Operation the proposal to become the delegate.
type question struct {
	Version, Settings  string
	FromEpoch, ToEpoch uint32
	RoundTrip          time.Duration // of the sender

	Operation, ID string  `json:",omitzero"`
	Arguments     payload `json:",omitzero"` // of the type arguments
}

// arguments adds the values that the registry reads from a context.
type arguments[Q any] struct {
	Value  Q
	Lease  registry.ServiceLease
	Task   registry.TaskLease
	Upload registry.UploadRequest
	Bulk   bool
}

func (op Operation[Q, A]) call(ctx context.Context, s *Service, n *registry.NodeRow, value Q) (result A, err error) {
	args := arguments[Q]{Value: value, Upload: registry.UploadRequestOf(ctx), Bulk: registry.IsBulkDeletion(ctx)}
	args.Lease, _ = registry.ServiceLeaseOf(ctx)
	args.Task = registry.TaskLeaseOf(ctx)
	q, isComplete := question{Operation: op.Name}, false
	if !op.Repeatable {
		q.ID = rand.Text()
	}
	q.Arguments, isComplete = pack(args)
	text, err := s.encodeQuestion(*n, q)
	//mutate:replace TestCredentialsStayOnTheirNode !isComplete => !isComplete && false
	if err != nil || !isComplete || len(text) > s.cfg.MaxQuestion {
		return result, errNotRun
	}
	a, err := s.send(ctx, n, imageOf(value), text)
	if err == nil && a.Refusal != nil {
		return result, a.Refusal.toError(op.Errors)
	}
	if err == nil {
		err = a.Result.unpack(&result)
	}
	switch {
	case err != nil:
		s.cfg.Log.DebugContext(ctx, "a delegated operation has no result", "operation", op.Name, "error", err)
		return op.settle(ctx, s.cfg.Database, q.ID, value)
	//mutate:false TestCallerReadsItsOwnPermissionToDelete
	case op.confirm != nil:
		return op.confirm(ctx, q.ID, result)
	}
	return result, nil
}

// imageOf returns the image of the operations that clients can start many times at once, and else "".
func imageOf(argument any) string {
	switch q := argument.(type) {
	case change:
		return q.ID
	case member:
		return q.ImageID
	case hold:
		return q.ImageID
	case object:
		return q.ImageID
	}
	return ""
}

// send sends a call, and dismisses a delegate that does not take it.
func (s *Service) send(ctx context.Context, n *registry.NodeRow, imageID string, text []byte) (answer, error) {
	defer meter.Begin(ctx, meter.Database).End()
	if !s.calls.Wait(ctx, imageID, 0) {
		return answer{}, ctx.Err()
	}
	defer s.calls.Release(imageID)
	limited, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	a, err := s.ask(limited, *n, text)
	//mutate:false TestNextDelegateReplacesFailedOne
	if err != nil && ctx.Err() == nil {
		s.dismiss(n)
	}
	if err == nil && a.Failed {
		err = errors.New("the operation has failed on the delegate")
	}
	return a, err
}

// settle ends a call without an answer. The error is errNotRun if the call has no effect.
func (op Operation[Q, A]) settle(ctx context.Context, db registry.Calls, callID string, q Q) (none A, err error) {
	if op.Repeatable {
		return none, errNotRun
	}
	cancelled, err := db.CancelCall(ctx, callID)
	switch {
	//mutate:true TestCallWritesOnce
	case cancelled:
		return none, errNotRun
	case err != nil:
		return none, err
	}
	lost := fmt.Errorf("%s: the delegate has committed, and its answer is lost", op.Name)
	if op.Recover != nil {
		result, err := op.Recover(ctx, callID, q)
		if err == nil {
			return result, nil
		}
		lost = fmt.Errorf("%w: %s", lost, err.Error()) // after a commit, no error may look like a refusal
	}
	outage := &registry.DatabaseOutage{Err: lost}
	return none, image.Wrap(image.Unavailable, outage, "The image registry is not available.")
}

func (s *Service) encodeQuestion(to registry.NodeRow, q question) ([]byte, error) {
	q.Version, q.Settings, q.FromEpoch, q.ToEpoch = s.cfg.Version, s.cfg.Settings, s.cfg.Epoch(), to.Epoch
	q.RoundTrip = s.cfg.Database.RoundTrip()
	return json.Marshal(q)
}

// ask returns an error unless the node has accepted the question.
func (s *Service) ask(ctx context.Context, n registry.NodeRow, question []byte) (a answer, err error) {
	a, err = ask.Node[answer](ctx, s.cfg.Ask, n, json.RawMessage(question))
	switch {
	case err != nil:
		return a, err
	case a.OtherSettings:
		return a, errOtherSettings
	case !a.Accepted:
		return a, errNoDelegate
	}
	return a, nil
}
