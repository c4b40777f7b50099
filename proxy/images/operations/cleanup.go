package operations

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

// SweepIdle is the time without a write after which Sweep removes an unfinished object. The
// slowest accepted client needs most of a day for one part of an upload.
const SweepIdle = 24 * time.Hour

// Limits for one sweep of a store.
const (
	listInterval = 24 * time.Hour
	listTime     = 6 * time.Hour    // Swift has five million segments for each PiB
	sweepTime    = 10 * time.Minute // for the removals
	sweepMost    = 100_000
)

var errUnlisted = errors.New("the listing is incomplete")

// Sweep removes unfinished objects that no upload attempt accounts for, because the
// attempt's row was deleted with the image.
//
// It never touches the objects of a Glance; see parseOwnUpload. The reaper handles objects with an attempt. If the writer
// still runs, it can no longer commit. Committed objects are never touched. Sweep also frees the data of deleted objects
// whose last clone is gone. It includes the stores that only other nodes have.
func (s *Deleter) Sweep(ctx context.Context, idle time.Duration) (registry.Report, error) {
	return s.sweep(ctx, s.stores.Known(), func(st *origin.Store) (registry.Report, error) {
		if far, ok := asFarStore(st); ok {
			return far.Sweep(ctx, idle)
		}
		return s.sweepLocally(ctx, st, idle)
	})
}

// SweepDue is Sweep for the hourly service of each node. One of the nodes that reach a shared store lists it once a
// day. requested also lists the stores that are not due.
func (s *Deleter) SweepDue(ctx context.Context, idle time.Duration, requested bool) (registry.Report, error) {
	return s.sweep(ctx, s.stores.All(), func(st *origin.Store) (r registry.Report, err error) {
		far, isFar := asFarStore(st)
		switch {
		case isFar:
			duty, err := s.resolver.DutyFor(ctx, image.LocationIn(st.ID, ""))
			if err != nil || duty == origin.NoDuty { // the nodes of its zone sweep the store
				return r, err
			}
			if st.Traits.Clones || st.Unshared { // no other call empties the trash of a far store
				return far.Sweep(ctx, idle)
			}
		case st.Unshared:
			return s.sweepLocally(ctx, st, idle)
		default:
			err = s.emptyTrash(ctx, st, &r)
		}
		list := func(ctx context.Context) (r registry.Report, wait time.Duration, err error) {
			begun := time.Now()
			if isFar {
				r, err = far.Sweep(ctx, idle)
			} else {
				err = s.sweepStore(ctx, st, idle, &r)
			}
			if errors.Is(err, errUnlisted) { // another node may succeed, but failed listings get only an hour of each day
				return r, min(24*time.Since(begun), listInterval), err
			}
			return r, listInterval, err
		}
		name := fmt.Sprintf("sweeper:%.16x", sha256.Sum256([]byte(st.Zone+"\n"+st.ID))) // an id can be too long
		now := requested && (st.Traits.Folder || !s.isJustListedByOther(ctx, name))
		swept, listErr := periodic.RunShared(ctx, s.registry, name, s.nodeID, now, list)
		r.Add(swept)
		return r, errors.Join(err, listErr)
	})
}

// isJustListedByOther lets an operator's requests to all nodes share one listing. A second one would find the same.
func (s *Deleter) isJustListedByOther(ctx context.Context, name string) bool {
	last, err := s.registry.ServiceState(ctx, name)
	return err == nil && last.Node != s.nodeID && last.Error == "" && time.Since(last.LastRun) < time.Minute
}

// sweep calls do for the stores that can have unfinished objects.
func (s *Deleter) sweep(
	ctx context.Context, stores []origin.Store, do func(*origin.Store) (registry.Report, error),
) (r registry.Report, _ error) {
	//mutate:false TestCopyOfDatabaseDeletesNothing
	if err := s.registry.CheckMember(ctx); err != nil {
		return r, err
	}
	var errs []error
	for _, st := range stores {
		if _, isFar := asFarStore(&st); st.ReadOnly || !st.Backend.Caps().Pending || st.Recorded && !isFar {
			continue
		}
		swept, err := do(&st)
		if r.Add(swept); err != nil {
			errs = append(errs, fmt.Errorf("store %s: %w", st.ID, err))
		}
	}
	return r, errors.Join(errs...)
}

// sweepLocally is Sweep for one store.
func (s *Deleter) sweepLocally(
	ctx context.Context, st *origin.Store, idle time.Duration,
) (r registry.Report, err error) {
	err = errors.Join(s.sweepStore(ctx, st, idle, &r), s.emptyTrash(ctx, st, &r))
	return r, err
}

func (s *Deleter) emptyTrash(ctx context.Context, st *origin.Store, r *registry.Report) error {
	trash, ok := backends.As[backends.TrashEmptier](st.Backend)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTime)
	defer cancel()
	n, err := trash.EmptyTrash(ctx)
	if n > 0 {
		r.Seen, r.Done = r.Seen+n, r.Done+n
		s.log.InfoContext(ctx, "removed the data of deleted images whose last clone is gone", "store", st.ID, "images", n)
	}
	return err
}

func (s *Deleter) sweepStore(ctx context.Context, st *origin.Store, idle time.Duration, r *registry.Report) error {
	listing, endListing := context.WithTimeout(ctx, listTime)
	defer endListing()
	found := map[backends.Locator]time.Time{} // time of the last write, by any writer
	// List all objects before the first one is removed.
	err := st.Backend.Pending(listing, func(at backends.Locator, written time.Time) error {
		if _, _, ours := parseOwnUpload(st, at); ours && (len(found) < sweepMost || !found[at].IsZero()) && written.After(found[at]) {
			found[at] = written
		}
		return nil
	})
	if errors.Is(err, errors.ErrUnsupported) { // the account may not list uploads
		return nil
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", errUnlisted, err)
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTime)
	defer cancel()
	for at, written := range found { // in a random order, so that objects that always fail keep no others waiting
		if perr := pause.ForRequest(ctx); perr != nil {
			return errors.Join(err, perr)
		}
		ended, serr := s.sweepOne(ctx, st, at, time.Since(written) >= idle)
		r.Count(ended)
		err = cmp.Or(err, serr)
	}
	return err
}

func (s *Deleter) sweepOne(
	ctx context.Context, st *origin.Store, at backends.Locator, old bool,
) (ended bool, err error) {
	id, token, _ := parseOwnUpload(st, at)
	//mutate:false TestSweepRemovesOnlyAbandonedObjects
	if !old {
		return false, nil
	}
	if wanted, err := s.wanted(ctx, st, id, token, at); err != nil || wanted {
		return false, err
	}
	if err := st.Backend.Abort(ctx, at); err != nil {
		return false, err
	}
	s.log.InfoContext(ctx, "removed an unfinished object of an abandoned upload", "image", id, "store", st.ID)
	return true, nil
}

// wanted reports whether an attempt or a location accounts for an unfinished object. The credentials in the image's
// own URLs may have changed, so only their keys count.
func (s *Deleter) wanted(ctx context.Context, st *origin.Store, id, token string, at backends.Locator) (bool, error) {
	hasTwin := func() (bool, error) { // a manifest in another container can use these segments
		twins, err := s.registry.Twins(ctx, image.LocationIn(st.ID, secret.Text(at.Reveal())))
		return len(twins) > 0, err
	}
	if token == "" { // any upload of the image may use Glance's name
		//mutate:replace TestSweepRemovesOnlyAbandonedObjects || may =>
		if may, err := s.registry.MayHaveData(ctx, id); err != nil || may {
			return may, err
		}
		return hasTwin()
	}
	//mutate:replace TestSweepRemovesOnlyAbandonedObjects || is =>
	if is, err := s.registry.UploadExists(ctx, token); err != nil || is {
		return is, err
	}
	if is, err := hasTwin(); err != nil || is {
		return is, err
	}
	m, err := s.registry.Get(ctx, id)
	if image.KindOf(err) == image.NotFound {
		return false, nil
	}
	for _, l := range m.Locations {
		//mutate:false TestSweepRemovesOnlyAbandonedObjects
		if strings.Contains(l.URL.Reveal(), token) {
			return true, nil
		}
	}
	return false, err
}

// parseOwnUpload returns the image of an unfinished object if Glimpse has written it. The token is "" for an upload under
// Glance's name. Only a Publisher can tell such uploads from those of a Glance.
func parseOwnUpload(st *origin.Store, at backends.Locator) (imageID, token string, ok bool) {
	imageID, token, ok = tokenKey(at)
	//mutate:replace TestSweepLeavesUploadsOfGlanceInS3 ok || !isPublisher => ok || false && isPublisher
	if _, isPublisher := backends.As[backends.Publisher](st.Backend); ok || !isPublisher {
		return imageID, token, ok
	}
	return backends.ParseImageKey(origin.ObjectKey(secret.Text(at.Reveal())))
}

// tokenKey returns the image id and the token in a locator. It does not parse the locator as
// a URL, because the S3 URLs of Glance contain the secret key without escaping.
func tokenKey(at backends.Locator) (imageID, token string, ok bool) {
	for part := range strings.SplitSeq(at.Reveal(), "/") {
		// Only the private keys of uploads have a token, and they are in lower case. Glance never uses such keys.
		if id, token, _ := backends.ParseImageKey(part); token != "" && id == strings.ToLower(id) {
			return id, token, true
		}
	}
	return "", "", false
}
