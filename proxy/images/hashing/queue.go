package hashing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	// maxTries is the number of attempts to read an image.
	maxTries = 5
	// maxBackoff is the number of attempts after which the time between them no longer doubles.
	maxBackoff = 8
	// maxProjects limits the images that the queue hashes at the same time; see HashQueued.
	maxProjects      = 4
	overtakeInterval = 5 * time.Second
	// PollInterval is the time between two looks at the queue. Entries of other nodes are found then.
	PollInterval = 15 * time.Second
	// otherNodesDelay is the time until the next attempt if this node can't read the image, or can't
	// store the result in the registry. Until then another node may take the image.
	otherNodesDelay = time.Second
	// cleanupTimeout bounds the last changes of the queue after the work on an image has ended.
	cleanupTimeout = 30 * time.Second
)

// Request adds an image to the queue, due after the lease time or at Release. It comes before the new location of the
// image: a crash between the two then leaves an unnecessary entry, not a missing one.
func (s *Service) Request(ctx context.Context, imageID string) (registry.Job, error) {
	return s.cfg.Registry.AddHashJob(ctx, imageID, s.cfg.LeaseTime)
}

// Release makes an entry of the queue due now.
func (s *Service) Release(ctx context.Context, h registry.Job) {
	if _, err := s.cfg.Registry.PostponeJob(ctx, h, 0); err != nil {
		s.cfg.Log.Warn("an image is hashed later", "image", h.ImageID, "error", err)
	}
	s.Wake()
}

// Wake makes the queue look for images now.
func (s *Service) Wake() { pause.Wake(s.wake) }

// Due has an element when images may be due. HashQueued must then run at once, else every PollInterval.
func (s *Service) Due() <-chan struct{} { return s.wake }

// HashQueued hashes all images that are due, usually one at a time. A user's web server can take days for an image, so
// an image of a further project begins after each overtakeInterval.
func (s *Service) HashQueued(ctx context.Context) (r registry.Report, err error) {
	type ending struct {
		project string
		done    bool
	}
	var busy []string // projects
	ended, overtake := make(chan ending), time.NewTicker(overtakeInterval)
	defer overtake.Stop()
	for {
		if len(busy) < maxProjects && pause.ForRequest(ctx) == nil {
			h, ok, claimErr := s.cfg.Registry.ClaimHashJob(ctx, s.cfg.LeaseTime, busy...)
			if err = claimErr; ok {
				busy = append(busy, h.Project)
				go func() { ended <- ending{h.Project, s.hashEntry(ctx, h)} }()
			}
		}
		if len(busy) == 0 {
			return r, cmp.Or(err, ctx.Err())
		}
		select {
		case e := <-ended:
			i := slices.Index(busy, e.project)
			busy = slices.Delete(busy, i, i+1)
			r.Count(e.done)
		case <-overtake.C:
		}
	}
}

// hashEntry reports whether the work on an image has ended, with or without success.
func (s *Service) hashEntry(ctx context.Context, h registry.Job) (done bool) {
	stop := pause.Every(ctx, s.cfg.LeaseTime/3, func(ctx context.Context) { s.postpone(ctx, h, s.cfg.LeaseTime) })
	//mutate:replace TestImageIsLeftToNodesThatCanReadIt s.findDuty(ctx, h.ImageID) => origin.OwnDuty, error(nil)
	duty, err := s.findDuty(ctx, h.ImageID)
	unreachable := err == nil && duty == origin.NoDuty
	if err == nil && !unreachable {
		err = s.hashImage(ctx, h.ImageID)
	}
	stop()
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	var outage *registry.DatabaseOutage // says nothing about the data, so it counts as no try
	//mutate:replace TestOutageOfDatabaseIsNoTry errors.As(err, &outage) => outage != nil
	if unreachable || errors.Is(err, errUnsaved) || errors.Is(err, errSickStore) || errors.As(err, &outage) {
		s.postpone(after, h, otherNodesDelay)
		return false
	}
	//mutate:false TestAbsentSiteLosesNoLocation
	if duty == origin.StandIn && origin.IsOutage(err) { // the site may return, so this counts as no try either
		s.postpone(after, h, s.cfg.LeaseTime)
		return false
	}
	if err != nil && ctx.Err() != nil {
		s.postpone(after, h, 0) // for the next start, or another node
		return false
	}
	if err != nil {
		h.Tries++
		s.cfg.Log.Warn("an image could not be hashed", "image", h.ImageID, "tries", h.Tries, "error", err)
		if !isPermanent(err) && (h.Tries < maxTries || s.hasOnlyManifest(after, h.ImageID)) {
			s.postpone(after, h, s.cfg.LeaseTime/30<<min(h.Tries, maxBackoff))
			return false
		}
		if err := s.giveUp(after, h.ImageID); err != nil {
			s.logQueueError(h, err)
			return false // it is due again after the lease time
		}
	}
	_, err = s.cfg.Registry.FinishJob(after, h)
	s.logQueueError(h, err)
	return true
}

// hasOnlyManifest reports whether Glimpse has stored the data of an image and the record still lacks
// its hashes. The queue never gives up such an image: with Glance, each upload gets its hashes.
func (s *Service) hasOnlyManifest(ctx context.Context, imageID string) bool {
	m, err := s.cfg.Registry.Get(ctx, imageID)
	if err != nil {
		return image.KindOf(err) != image.NotFound
	}
	if m.HashValue != nil {
		return false
	}
	for _, l := range m.Locations {
		if _, ok, err := s.cfg.Registry.VerifiedContent(ctx, l.ID); ok || err != nil {
			return true
		}
	}
	return false
}

// findDuty returns the strongest duty of this node for a location of an image.
func (s *Service) findDuty(ctx context.Context, imageID string) (strongest origin.Duty, err error) {
	if !s.cfg.Clustered {
		return origin.OwnDuty, nil
	}
	m, err := s.cfg.Registry.Get(ctx, imageID)
	locations := s.cfg.Stores.ByWeight(m)
	if err != nil || len(locations) == 0 {
		return origin.OwnDuty, ignoreNotFound(err)
	}
	for _, l := range locations {
		duty, err := s.cfg.Resolver.DutyFor(ctx, l)
		if err != nil {
			return origin.NoDuty, err
		}
		strongest = max(strongest, duty)
	}
	return strongest, nil
}

// postpone makes the job due after wait.
func (s *Service) postpone(ctx context.Context, h registry.Job, wait time.Duration) {
	if _, err := s.cfg.Registry.PostponeJob(ctx, h, wait); !errors.Is(ctx.Err(), context.Canceled) {
		s.logQueueError(h, err)
	}
}

func (s *Service) logQueueError(h registry.Job, err error) {
	if err != nil {
		s.cfg.Log.Warn("the queue of images to hash could not be written", "image", h.ImageID, "error", err)
	}
}

// isPermanent reports whether another attempt would fail in the same way. A conflict with another change would not.
func isPermanent(err error) bool {
	if errors.Is(err, backends.ErrNotFound) || errors.Is(err, chunk.ErrChanged) || errors.Is(err, origin.ErrBadData) {
		return true
	}
	return image.KindOf(err) == image.Invalid
}

// ignoreNotFound returns nil for the error of an image that was deleted in the meantime.
func ignoreNotFound(err error) error {
	if err != nil && image.KindOf(err) == image.NotFound {
		return nil
	}
	return err
}
