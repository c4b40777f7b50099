package replicate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/base/ask"
)

// maxUnreachable is the number of images in a row without an answer of a cloud, after which the others are not tried.
const maxUnreachable = 10

// errUnreachable is the cause if Copy ends early.
var errUnreachable = imageapi.Errorf(imageapi.Unreachable, "stopped, because many images in a row failed without an answer")

// task is the work on one image.
type task struct {
	Comparison
	turn      turn
	isLinked  bool            // another image boots with it
	created   imageapi.Record // the new copy
	followers []*task         // copies that leave a name to this one
	awaited   atomic.Int64    // the number of running tasks that have this one as a follower
	isPutOff  bool            // its successor was missing
}

func (t *task) copyID() string { return cmp.Or(t.Copy.Text("id"), t.created.Text("id")) }

// Copy does the work of all comparisons, and notes a wrong order of the new copies in the list. The error is nil if it
// has tried all images. report is called concurrently, with the id of the copy or "".
func (r *Replicator) Copy(ctx context.Context, list []Comparison, report func(Comparison, string, error)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ask.All(list, parallelRequests, func(c Comparison) (any, error) {
		return nil, r.withdraw(ctx, c) // after a failure, the task of the image tries again, and reports
	})
	var unreachable atomic.Int64
	var run func(t *task) (any, error)
	run = func(t *task) (any, error) {
		err := r.do(ctx, t)
		if err != nil && ctx.Err() != nil {
			return nil, err // interrupted: this is no failure of the image
		}
		if errors.Is(err, errNoSuccessor) && !t.isPutOff {
			t.isPutOff = true
			return nil, err
		}
		if t.isPutOff = false; err != nil {
			r.markFailed(t.ID())
		}
		report(t.Comparison, t.copyID(), err)
		if imageapi.CodeOf(err) != imageapi.Unreachable {
			unreachable.Store(0)
		} else if unreachable.Add(1) >= maxUnreachable {
			cancel(errUnreachable)
		}
		for _, f := range t.followers { // at once, so that two images have the name only for a moment
			if f.awaited.Add(-1) == 0 {
				_, _ = run(f)
			}
		}
		return nil, err
	}
	// The requests for the records of further images overlap with the uploads.
	workers := cap(r.uploads) + parallelRequests
	tasks, first := r.planTasks(list)
	ask.All(keep(first, func(t *task) bool { return t.isLinked }), workers, run)
	ask.All(keep(first, func(t *task) bool { return !t.isLinked }), workers, run)
	ask.All(keep(tasks, func(t *task) bool { return t.isPutOff }), workers, run)

	now := slices.Clone(list)
	for i, t := range tasks {
		if t.created != nil {
			now[i].Copy = t.created
		}
	}
	r.findWrongOrder(now)
	for i := range list {
		list[i].wrongOrder = now[i].wrongOrder
	}
	return context.Cause(ctx)
}

// planTasks returns a task for each comparison, and the tasks that follow no other one, in the order of their start.
func (r *Replicator) planTasks(list []Comparison) (tasks, first []*task) {
	linked, entering, leaving := map[string]bool{}, map[group][]*task{}, map[*task]group{}
	for _, c := range list {
		t := &task{Comparison: c}
		tasks = append(tasks, t)
		for _, link := range links {
			linked[c.Source.Text(link)] = true
		}
		leaves, enters := r.findMoves(c)
		if len(leaves) > 0 {
			leaving[t] = leaves[0]
		} else if len(enters) > 0 && enters[0].name != "" {
			entering[enters[0]] = append(entering[enters[0]], t)
		}
	}
	for _, t := range tasks {
		t.isLinked = linked[t.ID()]
		for _, successor := range entering[leaving[t]] {
			successor.followers = append(successor.followers, t)
			t.awaited.Add(1)
		}
	}
	first = keep(tasks, func(t *task) bool { return t.awaited.Load() == 0 })
	rank := func(t *task) int { return slices.Index([]bool{t.isLinked, !t.NeedsData(), true}, true) }
	slices.SortFunc(first, func(a, b *task) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), swap.Compare(a.record(), b.record()))
	})
	r.planTurns(append(keep(tasks, func(t *task) bool { return t.awaited.Load() > 0 }), first...))
	return tasks, first
}

// do does all missing steps for an image.
func (r *Replicator) do(ctx context.Context, t *task) (err error) {
	c := t.Comparison
	switch {
	case c.Copy == nil && t.created == nil:
		if t.created, c.isNew, err = r.createInTurn(ctx, t); err != nil {
			return err
		}
	case c.Work() == "":
		return r.renewMark(ctx, c)
	case c.Source == nil:
		return retry(ctx, func() error { return r.removeOrphan(ctx, c) })
	}
	return retry(ctx, func() (err error) {
		if c.Copy = t.created; !c.isNew {
			if c.Copy, err = r.To.ShowRecord(ctx, t.copyID()); err != nil {
				return err
			}
		}
		if err = r.completeCopy(ctx, c); imageapi.CodeOf(err) == imageapi.Unreachable {
			r.from.nodes.forget()
			r.to.nodes.forget()
		}
		c.isNew = false
		return err
	})
}

// completeCopy makes an existing record in the target a copy of the original.
func (r *Replicator) completeCopy(ctx context.Context, c Comparison) (err error) {
	obstacle := r.checkCopyable(c)
	if obstacle != nil && (!c.inVolumes || r.isForeign(c) || !swap.HasData(c.Copy)) {
		return obstacle // else the existing record stays in step, although the image fails
	}
	if r.isForeign(c) {
		if c.Copy, err = r.takeOver(ctx, c.Source, c.Copy); err != nil {
			return err
		}
	}
	if !swap.HasData(c.Copy) {
		if c.Copy, err = r.fillCopy(ctx, c.Source, c.Copy); err != nil {
			return err
		}
	}
	//mutate:replace cmd/tests/systest/clients.TestReplicateBetweenGlanceAndGlimpse !isCopyOfData(c.Source, c.Copy) => false
	if !isCopyOfData(c.Source, c.Copy) {
		return otherDataError(c.Copy)
	}
	return cmp.Or(r.updateCopy(ctx, c), obstacle)
}

func otherDataError(copied imageapi.Record) error {
	return imageapi.Errorf(imageapi.WrongData,
		"image %s in the target has other data; delete it there, and copy the image again with --new-ids",
		copied.Text("id"))
}

func (r *Replicator) markFailed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed[id] = true
}

// checkCopyable returns an error if no server could boot from the copy.
func (r *Replicator) checkCopyable(c Comparison) error {
	if c.inVolumes {
		return imageapi.Errorf(imageapi.Failed, "%s; --allow-volume-snapshots copies only the record",
			imageapi.InVolumesText)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, link := range links {
		if id := c.Source.Text(link); r.failed[id] {
			return imageapi.Errorf(imageapi.Failed, "%s %s was not copied", link, id)
		}
	}
	return nil
}
