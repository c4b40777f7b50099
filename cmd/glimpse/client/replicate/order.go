package replicate

import (
	"context"
	"fmt"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// group identifies the images of one project with one name, or with one tag. Programs such as Octavia and Trove choose
// the newest image of a group.
type group struct{ owner, name, tag string }

func (g group) String() string {
	if g.tag != "" {
		return "the tag " + g.tag
	}
	return "the name " + g.name
}

// listGroups returns the groups of an image, first that of its name.
func listGroups(owner string, m imageapi.Record) (list []group) {
	if name := m.Text("name"); name != "" {
		list = append(list, group{owner: owner, name: name})
	}
	for _, tag := range slices.DeleteFunc(ownTags(m), image.IsHashTag) { // nobody chooses a build by that tag
		list = append(list, group{owner: owner, tag: tag})
	}
	return list
}

// isOffered reports whether users find an image in a list, and can boot it.
func isOffered(m imageapi.Record) bool { return swap.IsActive(m) && !swap.IsHidden(m) }

// findWrongOrder notes the copies that are the newest of a group, although their originals are not. The order of the
// older images has no effect.
func (r *Replicator) findWrongOrder(list []Comparison) {
	type newest struct{ original, copied *Comparison }
	var groups []group
	found := map[group]newest{}
	for i := range list {
		c := &list[i]
		if c.wrongOrder = ""; c.Copy == nil || !isOffered(c.Source) {
			continue
		}
		for _, g := range listGroups(r.wantedOwner(*c), c.Source) {
			n, ok := found[g]
			if !ok {
				groups = append(groups, g)
			}
			if !ok || swap.Compare(c.Source, n.original.Source) > 0 {
				n.original = c
			}
			if !ok || swap.Compare(c.Copy, n.copied.Copy) > 0 {
				n.copied = c
			}
			found[g] = n
		}
	}
	for _, g := range groups {
		if n := found[g]; n.copied.wrongOrder == "" && isEarlier(n.copied.Source, n.original.Source) {
			n.copied.wrongOrder = fmt.Sprintf("wrong order: the newest copy with %s, but %s is the newest original",
				g, n.original.ID())
		}
	}
}

// isEarlier reports whether an image was created in an earlier second than another one.
func isEarlier(a, b imageapi.Record) bool { return a.Text("created_at") < b.Text("created_at") }

// queue orders the creations in a group. Only the holder of the turn uses the records.
type queue struct {
	last             chan struct{}   // closed after the last turn that was handed out
	original, copied imageapi.Record // the newest copy of the group
}

func (q *queue) note(original, copied imageapi.Record) {
	if q.copied == nil || swap.Compare(copied, q.copied) > 0 {
		q.original, q.copied = original, copied
	}
}

// turn is the place of a new copy in the queues of its groups. Only the target sets creation times, in whole seconds.
type turn struct {
	queues []*queue
	after  []chan struct{}
	done   chan struct{}
}

// planTurns gives each task that creates a copy its turn. The tasks must start in the order of the list.
func (r *Replicator) planTurns(tasks []*task) {
	queues := map[group]*queue{}
	for _, t := range tasks {
		t.turn.done = make(chan struct{})
		for _, g := range listGroups(r.wantedOwner(t.Comparison), t.Source) {
			if queues[g] == nil {
				queues[g] = &queue{}
			}
			q := queues[g]
			if t.Copy != nil {
				q.note(t.Source, t.Copy)
				continue
			}
			if q.last != nil {
				t.turn.after = append(t.turn.after, q.last)
			}
			t.turn.queues, q.last = append(t.turn.queues, q), t.turn.done
		}
	}
}

// createInTurn creates the copy of an image after the copies of the older images of its groups.
func (r *Replicator) createInTurn(ctx context.Context, t *task) (copied imageapi.Record, isNew bool, err error) {
	defer close(t.turn.done)
	for _, before := range t.turn.after {
		<-before // that task has started, and ends its turn when ctx ends
	}
	var newest queue
	for _, q := range t.turn.queues {
		if q.copied != nil && isEarlier(q.original, t.Source) {
			newest.note(q.original, q.copied)
		}
	}
	if err := r.checkCopyable(t.Comparison); err != nil {
		return nil, false, err
	}
	err = retry(ctx, func() (err error) {
		if newest.copied != nil {
			err = swap.AwaitLaterSecond(ctx, r.To, newest.copied)
		}
		if err == nil {
			copied, isNew, err = r.create(ctx, t.Source)
		}
		return err
	})
	if err == nil {
		for _, q := range t.turn.queues {
			q.note(t.Source, copied)
		}
	}
	return copied, isNew, err
}
