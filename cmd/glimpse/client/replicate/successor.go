package replicate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// errNoSuccessor is the cause if a copy stays in a group that would otherwise be empty.
var errNoSuccessor = errors.New("its successor has no complete copy")

// listGroupsAfter returns the groups in which users find the copy after the run.
func (r *Replicator) listGroupsAfter(c Comparison) []group {
	switch {
	case c.NeedsData() && isOffered(c.Source):
		return listGroups(r.wantedOwner(c), c.Source)
	case c.NeedsData() || c.deletes || c.after("os_hidden") == true:
		return nil
	}
	return listGroups(r.wantedOwner(c), imageapi.Record{"name": c.after("name"), "tags": c.tags})
}

// findMoves returns the groups that the run makes a copy leave and enter. A copy leaves by being hidden, renamed or
// deleted, and by losing a tag.
func (r *Replicator) findMoves(c Comparison) (leaves, enters []group) {
	var before []group
	if isOffered(c.Copy) {
		before = listGroups(r.wantedOwner(c), c.Copy)
	}
	after := r.listGroupsAfter(c)
	return without(before, after), without(after, before)
}

// giveWay returns errNoSuccessor if the copy must not yet leave one of its groups. If the copy must be hidden for a
// successor with its name, giveWay completes that swap.
func (r *Replicator) giveWay(ctx context.Context, c *Comparison) error {
	leaves, _ := r.findMoves(*c)
	for _, g := range leaves {
		successors, err := r.listSuccessors(ctx, *c, g)
		if err != nil {
			return inCloud("source", err)
		}
		if len(successors) == 0 {
			continue
		}
		isSuccessor := func(m imageapi.Record) bool {
			isOriginal := func(s imageapi.Record) bool { return slices.Contains(possibleIDs(s.Text("id")), m.Text("id")) }
			return isOffered(m) && m["owner"] == c.Copy["owner"] && slices.ContainsFunc(successors, isOriginal)
		}
		var hidden, visible []imageapi.Record
		if g.name != "" {
			hides := c.deletes || c.changes["os_hidden"] == true
			hidden, visible, err = swap.HideReplaced(ctx, r.To, g.name, c.Copy.Text("owner"),
				func(by, old imageapi.Record) bool { return hides && old["id"] == c.Copy["id"] && isSuccessor(by) })
		} else {
			visible, err = r.To.ListImages(ctx, g.query())
		}
		if err != nil {
			return err
		}
		if len(hidden) > 0 {
			c.Copy = maps.Clone(c.Copy)
			c.Copy["os_hidden"] = true
			delete(c.changes, "os_hidden")
			return nil
		}
		// A build that is newer than all others, or has the tag of push, was withdrawn. It must go at once.
		newest := slices.MaxFunc(successors, swap.Compare)
		isMarked := swap.IsHidden(c.Source) && slices.Contains(swap.Tags(c.Source), swap.WithdrawnTag)
		isReplaced := c.Source == nil || !isEarlier(newest, c.Source) && !isMarked
		//mutate:false cmd/glimpse/commands.TestOldBuildStaysUntilSuccessorIsComplete
		if isReplaced && !slices.ContainsFunc(visible, isSuccessor) {
			return fmt.Errorf("the copy keeps %s, because %w: %s", g, errNoSuccessor, newest.Text("id"))
		}
	}
	return nil
}

func (g group) query() url.Values {
	if g.tag != "" {
		return url.Values{"visibility": {"all"}, "tag": {g.tag}}
	}
	return url.Values{"visibility": {"all"}, "name": {imageapi.NameFilter(g.name)}}
}

// listSuccessors returns the other selected images that the source offers in a group. It asks the source again, because
// the lists of the comparison miss a build that was shown between two of their requests.
func (r *Replicator) listSuccessors(ctx context.Context, c Comparison, g group) ([]imageapi.Record, error) {
	list, err := r.From.ListImages(ctx, g.query())
	m := readMark(c.Copy)
	return keep(list, func(s imageapi.Record) bool {
		hasOwner := r.Owner != "" || s.Text("owner") == g.owner || m.owner == m.digest(s.Text("owner"))
		isInGroup := slices.Contains(listGroups(g.owner, s), g) // a database may ignore the case
		return hasOwner && isInGroup && s.Text("id") != c.ID() && isOffered(s) && r.Selection.matches(s)
	}), err
}
