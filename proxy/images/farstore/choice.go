package farstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// maxTries limits the nodes of a list that one call tries, because each node of an absent site costs a timeout.
	maxTries = 3
	// lookupTimeout limits the search for workers. Without the database, a node can still use its own configuration.
	lookupTimeout = 3 * time.Second
	// readPatience is the time without an answer after which a read also goes to the next worker.
	readPatience = 3 * time.Second
)

// errNoWorker says that no other node has taken a call. Like an open circuit breaker, it says nothing about a location.
var errNoWorker error = &failure{
	Text: "no node that reaches the store has taken the request", Kinds: []string{"circuit_open", "unavailable"},
}

// begin sends a call to one worker after the other, and returns the first answer. The caller closes the link.
func (s *Store) begin(ctx context.Context, q message) (*link, message, error) {
	q.Store, q.NoRetries = s.id, backends.SkipsRetries(ctx)
	q.Proposed, q.Purpose = backends.IsProposedLocation(ctx), backends.PurposeOf(ctx)
	lists := []func(context.Context, string) ([]registry.NodeRow, error){s.service.cfg.Registry.StoreWorkers}
	if s.recorded {
		lists = append(lists, s.service.nodesOfOtherZones)
	}
	last := errors.New("the zone of the store has no running node of this version")
	for _, list := range lists {
		limited, cancel := context.WithTimeout(ctx, lookupTimeout)
		nodes, err := list(limited, s.id)
		cancel()
		if err != nil {
			last = err
			break
		}
		if len(nodes) == 0 {
			continue
		}
		r := s.service.callWorkers(ctx, chooseNodes(nodes), q)
		if r.link != nil {
			return r.link, r.answer, nil
		}
		last = r.refusal
	}
	if ctx.Err() != nil {
		return nil, message{}, context.Cause(ctx)
	}
	return nil, message{}, fmt.Errorf("store %s: %w: %s", s.id, errNoWorker, last.Error())
}

// reply is the answer of a worker with its connection, or the reason why there is none.
type reply struct {
	link    *link
	answer  message
	refusal error
}

// callWorkers returns the reply of the first node that takes a call. For a read, a fault of a worker's own way to the store counts only
// if no other worker does better.
func (s *Service) callWorkers(ctx context.Context, nodes []registry.NodeRow, q message) reply {
	isRead, patience := q.Op == opStat || q.Op == opOpen || q.Op == opInUse, time.Duration(math.MaxInt64)
	//mutate:false TestReadGoesToNextWorker/silent
	//mutate:true TestOtherCallsStayWithTheirWorker
	if isRead {
		patience = readPatience
	}
	replies := make([]reply, len(nodes))
	var calls []func(context.Context) (int, error)
	for i, n := range nodes {
		calls = append(calls, func(ctx context.Context) (int, error) {
			l, answer, err := s.callNode(ctx, n, q)
			replies[i] = reply{link: l, answer: answer}
			switch {
			case err != nil:
				return i, fmt.Errorf("node %s: %w", n.Name, err)
			//mutate:false TestReadGoesToNextWorker/refuses
			case isRead && !errors.Is(answer.err(), backends.ErrNotFound) && !errors.Is(answer.err(), backends.ErrChanged) &&
				!errors.Is(answer.err(), backends.ErrUnnamedPlace):
				return i, answer.err()
			}
			return i, nil
		})
	}
	best, err := pause.FirstAnswer(ctx, patience, calls, func(error) bool { return false })
	if err != nil {
		best = slices.IndexFunc(replies, func(r reply) bool { return r.link != nil })
	}
	for i, r := range replies {
		if i != best && r.link != nil {
			r.link.close()
		}
	}
	if best < 0 {
		return reply{refusal: err}
	}
	return replies[best]
}

// chooseNodes spreads the calls over the nodes. Draining nodes come last.
func chooseNodes(nodes []registry.NodeRow) []registry.NodeRow {
	var ready, draining []registry.NodeRow
	for _, i := range rand.Perm(len(nodes)) {
		if nodes[i].State == "draining" {
			draining = append(draining, nodes[i])
		} else {
			ready = append(ready, nodes[i])
		}
	}
	return append(ready, draining...)[:min(len(nodes), maxTries)]
}

// nodesOfOtherZones returns the running nodes outside the zone of a store that have the store in their configuration.
func (s *Service) nodesOfOtherZones(ctx context.Context, store string) ([]registry.NodeRow, error) {
	records, err := s.cfg.Registry.StoreRecords(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := s.cfg.Registry.LiveNodes(ctx)
	return slices.DeleteFunc(nodes, func(n registry.NodeRow) bool {
		return !slices.ContainsFunc(records, func(r registry.StoreRecord) bool {
			//mutate:replace TestCallGoesOnlyToNodesWithTheStore r.Live => true
			return r.Store == store && r.Node == n.ID && r.Live && !r.InZone
		})
	}), err
}

// declinedError is the reason why a running node has not taken a call.
type declinedError string

func (e declinedError) Error() string { return string(e) }

// callNode returns an error unless the node has taken the call. A lost answer does no harm: each first call can be repeated.
func (s *Service) callNode(ctx context.Context, n registry.NodeRow, q message) (*link, message, error) {
	conn, err := s.cfg.Dial(ctx, n)
	if err != nil {
		return nil, message{}, err
	}
	// A writer can still be cancelled after the end of ctx.
	l := newLink(context.WithoutCancel(ctx), conn, callSilence)
	var answer message
	if err = l.send(ctx, q, nil); err == nil {
		answer, err = l.receive(ctx)
	}
	//mutate:false TestDeclinedCallIsNoAnswer
	if err == nil && answer.Declined != "" {
		err = declinedError(answer.Declined)
	}
	if err != nil {
		l.close()
		return nil, message{}, err
	}
	l.silence.Store(int64(transferSilence))
	return l, answer, nil
}
