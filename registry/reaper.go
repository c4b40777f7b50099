package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Limits of one run of the reaper.
const (
	reapBatch        = 100              // uploads per query
	reapLimit        = 1000             // attempts per run
	maxStoreFailures = 3                // failures after which the run skips a store
	deleteTimeout    = time.Minute      // for the data of one upload
	maxDoubtTime     = 30 * time.Second // spent on doubts, after which the run skips a store's objects with twins
)

// Reaper ends the uploads of failed nodes, and deletes the data of failed uploads and deleted images. Each step can
// be repeated, so several nodes may run it.
type Reaper struct {
	Uploads Uploads
	Deleter Deleter
	// Access describes the data that this node can delete. Other nodes delete the rest.
	Access StoreAccess
	Log    *slog.Logger

	waiting   atomic.Pointer[map[string]waitingUpload] // the uploads that the last run has kept, by token
	pausesEnd atomic.Bool

	assignedUpTo atomic.Value // the token after which assignWaiting continues
}

// RunOnce cleans up expired and failed uploads. After an error it continues, and returns it at the end.
func (r *Reaper) RunOnce(ctx context.Context) (Report, error) { return r.RunWith(ctx, r.Access) }

// RunWith is RunOnce with another access.
func (r *Reaper) RunWith(ctx context.Context, access StoreAccess) (Report, error) {
	refusal := r.Uploads.CheckMember(ctx)
	switch {
	case !MayEndUploads(refusal):
		return Report{}, fmt.Errorf("reaper: %w", refusal)
	case refusal == nil || errors.Is(refusal, ErrTrial):
		return r.run(ctx, access)
	}
	// Without a store, the run finds only the expired uploads. So waiting deletions don't hide them, and get no pauses.
	report, err := r.run(ctx, StoreAccess{Stores: []string{}})
	if !errors.Is(err, ErrPaused) && err != nil {
		return report, err
	}
	return report, fmt.Errorf("reaper: %w", refusal)
}

func (r *Reaper) run(ctx context.Context, access StoreAccess) (Report, error) {
	ctx = WithBulkDeletion(ctx)
	p := reapPass{Reaper: r, access: access, seen: map[string]bool{}, failing: map[string]int{}}
	p.kept, p.ignoresPauses = map[string]waitingUpload{}, r.pausesEnd.Swap(false)
	p.doubtTimes = map[string]time.Duration{}
	maps.Copy(p.kept, r.lastWaiting())
	defer r.waiting.Store(&p.kept)
	p.err = r.assignWaiting(ctx, access)
	for p.attempts < reapLimit {
		// The query returns the kept uploads again, before the newer ones.
		kept := min(len(p.kept), maxWaiting)
		ups, err := r.Uploads.UploadsToClean(ctx, kept+min(kept+reapBatch, reapLimit), access)
		if err != nil {
			return p.report, fmt.Errorf("reaper: %w", errors.Join(p.err, err))
		}
		if !p.reapAll(ctx, ups) || ctx.Err() != nil {
			break
		}
	}
	maps.DeleteFunc(p.kept, func(token string, _ waitingUpload) bool { return !p.seen[token] })
	if err := errors.Join(p.err, ctx.Err()); err != nil {
		return p.report, fmt.Errorf("reaper: %w", err)
	}
	return p.report, nil
}

type reapPass struct {
	*Reaper
	access  StoreAccess
	report  Report
	seen    map[string]bool // by token
	failing map[string]int  // failures by store
	err     error           // last error

	kept          map[string]waitingUpload // see Reaper.waiting
	ignoresPauses bool
	attempts      int
	doubtTimes    map[string]time.Duration // by store
	spared        bool                     // MayDelete has ended the current deletion
}

// reapAll cleans up the uploads. It returns false if none of them was due.
func (p *reapPass) reapAll(ctx context.Context, ups []Upload) (fresh bool) {
	slices.SortStableFunc(ups, func(a, b Upload) int { return p.kept[a.Token].rank - p.kept[b.Token].rank })
	for _, up := range ups {
		if p.seen[up.Token] {
			continue
		}
		p.seen[up.Token] = true
		w, waits := p.kept[up.Token]
		isDue := p.ignoresPauses || !time.Now().Before(w.next)
		switch {
		case isDue && p.attempts < reapLimit && pause.ForRequest(ctx) == nil:
			fresh = true
			p.attempts++
			p.report.Count(p.reapUpload(ctx, up))
		case waits:
			p.report.Count(false)
		}
		if w = p.kept[up.Token]; w.hasFailed() { // a pause does not hide the failure
			p.err = fmt.Errorf("image %s, store %s: %w", up.ImageID, up.Store, w.err)
		}
	}
	return fresh
}

// reapUpload returns true if nothing is left to do for the upload.
func (p *reapPass) reapUpload(ctx context.Context, up Upload) bool {
	p.spared = false
	gone, err := Disposer{p.Uploads, p, p.access}.Dispose(ctx, up)
	if !gone || err != nil {
		p.kept[up.Token] = p.kept[up.Token].after(up, err)
		return false
	}
	if delete(p.kept, up.Token); !p.spared {
		p.logRemoval(ctx, up)
	}
	return true
}

func (p *reapPass) logRemoval(ctx context.Context, up Upload) {
	log := p.Log.With("image", up.ImageID, "store", up.Store, "node", up.Node)
	switch {
	case up.State == UploadLive && image.ParseObject(up.Locator).Key == up.ImageID: // only in old rows
		log.InfoContext(ctx, "removed an unfinished upload or the former data of an image, which had the id as its name: "+
			"if the image has data and Ironic needs this name, run the command", "command", "glimpse store rename "+up.Store+" "+up.ImageID)
	case up.State == UploadFailed:
		log.InfoContext(ctx, "removed data that no image uses: an upload failed, another node deleted the image, or correct data has replaced it")
	case up.State == UploadDone, up.State == UploadForeign: // The node that deletes an image usually removes its data immediately.
		log.DebugContext(ctx, "the data of a deleted image is removed")
	default:
		log.InfoContext(ctx, "removed an unfinished upload that its node does not continue")
	}
}

// errSkipped is the result for a store that has failed several times in this run.
var errSkipped = errors.New("the store does not answer")

// MayDelete implements Deleter for one run. The store of a twin may be down while that of the object works.
func (p *reapPass) MayDelete(ctx context.Context, at ImageLocation, everywhere bool) (may bool, err error) {
	err = p.try(ctx, at.Metadata[image.StoreKey]+" twins", func(ctx context.Context) (err error) {
		may, err = p.Deleter.MayDelete(ctx, at, everywhere)
		return err
	})
	p.spared = !may
	return may, err
}

// DeleteLocator implements Deleter for one run.
func (p *reapPass) DeleteLocator(ctx context.Context, store string, at secret.Text) error {
	return p.try(ctx, store, func(ctx context.Context) error { return p.Deleter.DeleteLocator(ctx, store, at) })
}

// DeleteForeign implements Deleter for one run. The server in a user's URL may be down while the store works.
func (p *reapPass) DeleteForeign(ctx context.Context, up Upload) error {
	return p.try(ctx, up.Store+" "+string(UploadForeign), func(ctx context.Context) error { return p.Deleter.DeleteForeign(ctx, up) })
}

// AbortLocator implements Deleter for one run.
func (p *reapPass) AbortLocator(ctx context.Context, store string, at secret.Text) (complete bool, err error) {
	err = p.try(ctx, store, func(ctx context.Context) (err error) {
		complete, err = p.Deleter.AbortLocator(ctx, store, at)
		return err
	})
	return complete, err
}

// AbortPublicName implements Deleter for one run.
func (p *reapPass) AbortPublicName(ctx context.Context, store string, name PublicName) (complete bool, err error) {
	err = p.try(ctx, store, func(ctx context.Context) (err error) {
		complete, err = p.Deleter.AbortPublicName(ctx, store, name)
		return err
	})
	return complete, err
}

// try calls fn unless the store has failed too often. A refused object is no failure of the store.
func (p *reapPass) try(ctx context.Context, store string, fn func(context.Context) error) error {
	if p.failing[store] >= maxStoreFailures || p.doubtTimes[store] >= maxDoubtTime {
		return errSkipped
	}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	began := time.Now()
	err := fn(ctx)
	if errors.As(err, new(*DoubtError)) { // the next object can have other twins
		p.doubtTimes[store] += time.Since(began)
	} else if image.KindOf(err) == image.Unavailable {
		p.failing[store]++
	}
	return err
}
