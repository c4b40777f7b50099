package replicate

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// Compare compares the selected images, and their kernels and ramdisks, with their copies. It adds the selected copies
// whose original has left the selection, or is gone. The result is sorted by name. withoutData counts incomplete
// images, which can't be copied.
func (r *Replicator) Compare(ctx context.Context) (list []Comparison, withoutData int, err error) {
	originals, marked, unmarked, err := r.loadSelection(ctx)
	if err != nil {
		return nil, 0, err
	}
	if err := addLinked(ctx, r.From, originals); err != nil {
		return nil, 0, inCloud("source", err)
	}
	sources := keep(slices.Collect(maps.Values(originals)), isComplete)
	if list, err = r.findCopies(ctx, sources, marked); err != nil {
		return nil, 0, inCloud("target", err)
	}
	others, err := r.findOriginals(ctx, originals, marked, unmarked)
	if err != nil {
		return nil, 0, inCloud("source", err)
	}
	list, err = askEach(ctx, append(list, others...), func(c Comparison) (Comparison, error) { return r.compare(ctx, c) })
	if err != nil {
		return nil, 0, err
	}
	slices.SortFunc(list, func(a, b Comparison) int {
		return cmp.Or(strings.Compare(a.Name(), b.Name()), strings.Compare(a.ID(), b.ID()))
	})
	r.findWrongOrder(list)
	return list, len(originals) - len(sources), nil
}

// isComplete is false for a build that push has not checked yet, and may still delete.
func isComplete(m imageapi.Record) bool { return swap.HasData(m) && !swap.IsUnfinished(m) }

// loadSelection returns the selected images by their ids: those of the source, the marked copies, and the images of the
// target without a mark. These may be copies that an earlier version has made.
func (r *Replicator) loadSelection(
	ctx context.Context,
) (originals, marked, unmarked map[string]imageapi.Record, err error) {
	type found = map[string][]imageapi.Record
	s, itself := r.Selection, func(id string) []string { return []string{id} }
	withMark := Selection{Images: s.Images, Tags: append(slices.Clip(s.Tags), sourcePrefix+sourceDigest(r.From))}
	load := func(name string, s Selection, from *imageapi.Session, ids func(string) []string) func() (found, error) {
		return func() (found, error) {
			lists, err := s.load(ctx, from, ids)
			return lists, inCloud(name, err)
		}
	}
	questions := []func() (found, error){load("source", s, r.From, itself), load("target", withMark, r.To, possibleIDs)}
	if !s.isAll() { // else no original can leave the selection
		questions = append(questions, load("target", s, r.To, itself))
	}
	answers, err := askEach(ctx, questions, func(ask func() (found, error)) (found, error) { return ask() })
	if err != nil {
		return nil, nil, nil, err
	}
	for text, list := range answers[1] {
		answers[1][text] = keep(list, func(copied imageapi.Record) bool {
			m := readMark(copied)
			//mutate:replace cmd/glimpse/commands.TestSyncDeletesOnlyItsOwnCopies && r.matchesCopy(copied, m) =>
			return r.isMine(m) && r.matchesCopy(copied, m)
		})
	}
	index := func(f found) map[string]imageapi.Record { return indexByID(slices.Collect(maps.Values(f))...) }
	if !s.isAll() {
		unmarked = index(answers[2])
		maps.DeleteFunc(unmarked, func(_ string, m imageapi.Record) bool { return readMark(m).original != "" })
	}
	return index(answers[0]), index(answers[1]), unmarked, s.checkMatches(answers[0], answers[1])
}

// idsPerRequest keeps the URL short enough for every proxy.
const idsPerRequest = 90

// listByID returns those of the images that the login sees.
func listByID(ctx context.Context, s *imageapi.Session, ids []string) (map[string]imageapi.Record, error) {
	batches := slices.Collect(slices.Chunk(ids, idsPerRequest))
	found, err := askEach(ctx, batches, func(batch []string) ([]imageapi.Record, error) {
		return s.ListRecords(ctx, url.Values{"id": {"in:" + strings.Join(batch, ",")}})
	})
	return indexByID(found...), err
}

// findCopies pairs each original with its copy, if the target has one.
func (r *Replicator) findCopies(
	ctx context.Context, sources []imageapi.Record, marked map[string]imageapi.Record,
) (list []Comparison, err error) {
	var ids []string
	for _, m := range sources {
		if id := m.Text("id"); marked[id] == nil {
			ids = append(ids, possibleIDs(id)...)
		}
	}
	existing, err := listByID(ctx, r.To, ids)
	maps.Copy(existing, marked)
	for _, m := range sources {
		c := Comparison{Source: m}
		for _, id := range possibleIDs(m.Text("id")) {
			if c.Copy = existing[id]; c.Copy != nil {
				r.setIDInTarget(m.Text("id"), id)
				break
			}
		}
		list = append(list, c)
	}
	return list, err
}

// findOriginals pairs the selected images of the target with originals outside of the selection. A marked copy without
// an original gets the reason.
func (r *Replicator) findOriginals(
	ctx context.Context, selected, marked, unmarked map[string]imageapi.Record,
) (list []Comparison, err error) {
	var ids []string
	for _, copied := range slices.AppendSeq(slices.Collect(maps.Values(marked)), maps.Values(unmarked)) {
		if c := (Comparison{Copy: copied, isUnselected: true}); selected[c.ID()] == nil {
			list, ids = append(list, c), append(ids, c.ID())
		}
	}
	found, err := listByID(ctx, r.From, ids)
	if err != nil {
		return nil, err
	}
	list, err = askEach(ctx, list, func(c Comparison) (_ Comparison, err error) {
		if c.Source = found[c.ID()]; c.Source == nil && marked[c.Copy.Text("id")] != nil {
			c.Source, c.absence, err = r.lookForOriginal(ctx, readMark(c.Copy))
		}
		return c, err
	})
	list = keep(list, func(c Comparison) bool {
		if c.Source == nil {
			return c.absence != exists
		}
		isCopy := marked[c.Copy.Text("id")] != nil ||
			hasSameData(c.Source, c.Copy) && !r.isForeign(c) && r.wantedMark(c.Source, c.Copy).original != ""
		return isCopy && isComplete(c.Source) && swap.HasData(c.Copy)
	})
	for _, c := range list {
		r.setIDInTarget(c.ID(), c.Copy.Text("id"))
	}
	return list, err
}
