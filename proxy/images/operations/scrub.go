package operations

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/proxy/images/parallel"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

const (
	// One run of Scrub takes scrubMost images, and looks past up to maxFailedScrubs.
	scrubMost, maxFailedScrubs = 1000, 100_000
	// An image pauses for half of the time since its first failure, up to maxScrubPause.
	maxScrubPause = time.Hour
	// For more than maxOwnScans images, one shared scan of the locations costs less than a search for each.
	maxOwnScans = 2
)

// failedScrubs has the images whose last transaction has failed, by id. A restart forgets them.
type failedScrubs map[string]failedScrub

type failedScrub struct {
	since, next time.Time
	err         error
}

// Scrub deletes the data of images that were deleted with a delay, longer than age ago, and of deleted images
// that no compute host holds any more. Several nodes may run it at the same time.
func (s *Deleter) Scrub(ctx context.Context, age time.Duration) (r registry.Report, err error) {
	//mutate:false TestCopyOfDatabaseDeletesNothing
	if err := s.registry.CheckMember(ctx); err != nil {
		return r, err
	}
	ctx = registry.WithBulkDeletion(ctx)
	before, _ := s.failedScrubs.Load().(failedScrubs)
	failed, limit := failedScrubs{}, scrubMost+min(len(before), maxFailedScrubs)
	var delayed []string
	if s.delayedDelete {
		if delayed, err = s.registry.PendingDeletes(ctx, age, limit); err != nil {
			return r, err
		}
	}
	defer s.failedScrubs.Store(failed)
	finish := func(ctx context.Context, id string) (image.Image, error) {
		return s.registry.FinishDelete(ctx, id, age)
	}
	derr := s.deleteDataOf(ctx, delayed, finish, before, failed, &r)
	unheld, held, err := s.registry.UnheldImages(ctx, limit)
	r.Seen, r.Kept = r.Seen+held, r.Kept+held
	return r, errors.Join(derr, err, s.deleteDataOf(ctx, unheld, s.registry.RemoveHolds, before, failed, &r))
}

// deleteDataOf deletes the data at the locations that finish returns, for several images at once. Images that have
// failed before come last.
func (s *Deleter) deleteDataOf(
	ctx context.Context, ids []string, finish func(context.Context, string) (image.Image, error),
	before, failed failedScrubs, r *registry.Report,
) (first error) {
	slices.SortStableFunc(ids, func(a, b string) int { return before[a].since.Compare(before[b].since) })
	results := make([]failedScrub, len(ids))
	if len(ids) > maxOwnScans {
		ctx = registry.WithDeletionsBefore(ctx, time.Now())
	}
	_ = parallel.RunJobs(ctx, parallel.Deletions(len(ids)), func(ctx context.Context, i int) error {
		f := before[ids[i]]
		if now := time.Now(); !now.Before(f.next) || periodic.IsRequested(ctx) {
			if err := pause.ForRequest(ctx); err != nil {
				return err
			}
			var m image.Image
			if m, f.err = finish(ctx, ids[i]); f.err == nil {
				s.DeleteRemoved(ctx, m, m.Locations)
			}
			f.since = cmp.Or(f.since, now)
			f.next = now.Add(min(now.Sub(f.since)/2, maxScrubPause))
		}
		results[i] = f
		return nil
	}, func(i int, _ error) error {
		f := results[i]
		if r.Seen++; f.err == nil {
			r.Done++
		} else if image.KindOf(f.err) != image.NotFound { // restored, or deleted by another node
			r.Kept++
			failed[ids[i]], first = f, cmp.Or(first, f.err) // a pause does not hide the failure
		}
		return nil
	}) // fails only at the end of ctx
	return first
}
