package farstore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"glimpse/backends"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// OpenCopy is a twins.OpenRemote. Only the id of the location travels, and the worker reads its URL from the database.
func (s *Service) OpenCopy(ctx context.Context, l registry.ImageLocation, store, holder string) (twins.Copy, error) {
	nodes, err := s.nodesWithCopy(ctx, store, holder)
	if err != nil || len(nodes) == 0 {
		return nil, errors.Join(twins.ErrNoNode, err)
	}
	replies := make([]reply, len(nodes))
	var calls []func(context.Context) (int, error)
	for i, n := range nodes {
		calls = append(calls, func(ctx context.Context) (int, error) {
			r := &replies[i]
			r.link, r.answer, r.refusal = s.callNode(ctx, n, message{Op: opCopy, Image: l.ImageID, Location: l.ID})
			return i, errors.Join(r.refusal, r.answer.err())
		})
	}
	_, _ = pause.FirstAnswer(ctx, readPatience, calls, func(error) bool { return false }) // the replies say more
	var found twins.Copy
	err = twins.ErrNoNode
	for _, r := range replies {
		switch {
		case r.link != nil && r.answer.Failure == nil && found == nil:
			found = farCopy{r.link, r.answer.Facts}
		case r.link != nil:
			if r.link.close(); r.answer.Failure != nil && errors.Is(err, twins.ErrNoNode) {
				err = r.answer.Failure
			}
		}
	}
	if found == nil {
		return nil, err
	}
	return found, nil
}

// nodesWithCopy returns the other nodes that may reach an object. For a store without a zone, the database does not
// say which zones reach it, so each zone gets its turn before any zone gets a second one.
func (s *Service) nodesWithCopy(ctx context.Context, store, holder string) ([]registry.NodeRow, error) {
	if holder == "" && store != "" {
		if workers, err := s.cfg.Registry.StoreWorkers(ctx, store); err != nil || len(workers) > 0 {
			return chooseNodes(workers), err
		}
	}
	nodes, err := s.cfg.Registry.LiveNodes(ctx)
	lacksStore := func(n registry.NodeRow) bool { return !slices.Contains(n.Stores, store) }
	isKnown := slices.ContainsFunc(nodes, func(n registry.NodeRow) bool { return !lacksStore(n) })
	nodes = slices.DeleteFunc(nodes, func(n registry.NodeRow) bool {
		return n.ID == s.cfg.NodeID || n.Role == "client" || holder != "" && n.ID != holder || isKnown && lacksStore(n)
	})
	inZone, turn := map[string]int{}, map[string]int{}
	for _, n := range nodes {
		turn[n.ID] = inZone[n.Zone]
		inZone[n.Zone]++
	}
	slices.SortStableFunc(nodes, func(a, b registry.NodeRow) int {
		return cmp.Or(turn[a.ID]-turn[b.ID], inZone[b.Zone]-inZone[a.Zone]) // the centre has the most nodes
	})
	return nodes, err
}

// farCopy is a copy that a worker keeps open until the link ends.
type farCopy struct {
	link  *link
	facts twins.Facts
}

func (c farCopy) Facts() twins.Facts { return c.facts }
func (c farCopy) Close()             { c.link.close() }

func (c farCopy) Mark(ctx context.Context) (string, error) {
	a, err := c.ask(ctx, message{Op: opMark})
	return a.Mark, err
}

func (c farCopy) Sees(ctx context.Context, name string) (bool, error) {
	a, err := c.ask(ctx, message{Op: opLook, Mark: name})
	return !a.Absent, err
}

func (c farCopy) ask(ctx context.Context, q message) (a message, err error) {
	if err = c.link.send(ctx, q, nil); err == nil {
		a, err = c.link.receive(ctx)
	}
	if err != nil {
		c.link.fail(err) // a late answer must not count for the next question
		return a, err
	}
	return a, a.err()
}

// serveCopy answers opCopy and the questions that follow it.
func (c *call) serveCopy(ctx context.Context, q message, isMember bool) {
	object, err := c.openRecorded(ctx, q)
	if err != nil {
		c.reply(message{Op: q.Op}, err)
		return
	}
	defer object.Close()
	for a := (message{Op: q.Op, Facts: object.Facts()}); ; {
		c.reply(a, err)
		if q, err = c.link.receive(ctx); err != nil {
			return
		}
		switch a = (message{Op: q.Op}); {
		case q.Op == opLook:
			var seen bool
			seen, err = object.Sees(ctx, q.Mark)
			a.Absent = !seen
		//mutate:replace TestHypervisorMakesNoWorkerWriteATestObject && isMember =>
		case q.Op == opMark && isMember:
			a.Mark, err = object.Mark(ctx)
		default:
			err = errors.ErrUnsupported
		}
	}
}

func (c *call) openRecorded(ctx context.Context, q message) (twins.Copy, error) {
	owners, err := c.cfg.Registry.ObjectOwners(ctx, []string{q.Image})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(owners.Locations, func(l registry.ImageLocation) bool { return l.ID == q.Location })
	if i < 0 {
		return nil, backends.ErrNotFound
	}
	return c.cfg.Tasks.OpenCopyHere(ctx, owners.Locations[i])
}
