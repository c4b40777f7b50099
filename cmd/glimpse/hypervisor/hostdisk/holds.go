package hostdisk

import (
	"context"
	"time"

	"glimpse/registry/base/pause"
)

const (
	holdTimeout = 10 * time.Second
	// holdRetry is the pause after a request for a hold has failed.
	holdRetry = time.Minute
)

// keepHolds keeps a hold on the image of each disk in the folder, until the store closes.
func (s *Store) keepHolds() {
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithDeadline(s.ctx, s.renewHolds())
		_ = pause.Until(ctx, s.holdsChanged) // at the deadline, the next renewal is due
		cancel()
	}
}

// endHoldLocked lets keepHolds end the hold on an image without a disk.
func (s *Store) endHoldLocked(image Image) {
	s.unheld = append(s.unheld, image)
	pause.Wake(s.holdsChanged)
}

// renewHolds ends the holds of removed disks and renews the others when they are due. It returns the
// time of the next renewal.
func (s *Store) renewHolds() time.Time {
	s.mu.Lock()
	unheld := s.unheld
	s.unheld = nil
	disks := s.listLocked()
	s.mu.Unlock()
	for _, image := range unheld {
		s.release(image)
	}
	next := time.Now().Add(time.Hour)
	for _, d := range disks {
		due := s.renewalOf(d)
		if !time.Now().Before(due) {
			ctx, cancel := context.WithTimeout(s.ctx, holdTimeout)
			hold, err := s.config.Source.Hold(s.withReport(ctx), d.image)
			cancel()
			if err != nil {
				d.warn("the hold on the image is not renewed", err)
				s.noteLostReport(err)
				hold = Hold{Withdrawn: true} // in doubt, this host keeps the data
			}
			due = s.setHold(d, hold)
		}
		if due.Before(next) {
			next = due
		}
	}
	return next
}

// release ends the hold on an image, unless it has a disk again. Meanwhile, no search for the disk can place a new
// hold.
func (s *Store) release(image Image) {
	name := nameOf(image.ID)
	for ran := false; !ran; { // a search may be running
		_, _, _ = s.searches.Do(name, func() (any, error) {
			ran = true
			s.mu.Lock()
			exists := s.disks[name] != nil
			s.mu.Unlock()
			if exists {
				return nil, nil
			}
			ctx, cancel := context.WithTimeout(s.ctx, findTimeout)
			defer cancel()
			if err := s.config.Source.Release(s.withReport(ctx), image); err != nil {
				s.config.Log.Debug("a hold is not released; it will expire", "image", image.ID, "error", err)
			}
			return nil, nil
		})
	}
}

func (s *Store) renewalOf(d *Disk) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return d.renewal
}

// setHold stores the answer to a request for a hold. It returns the time of the renewal.
func (s *Store) setHold(d *Disk, h Hold) time.Time {
	//mutate:false TestDiskWithoutHoldIsCompleted
	if h.NotAllowed && s.config.CompleteUnheld && !d.isCompleting() {
		s.config.Log.Info("this login may place no hold that keeps a deleted image, so the whole disk is fetched; "+
			"don't delete the image before the disk is complete", "image", d.image.ID)
		d.Complete()
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent.isRefused = h.NotAllowed
	d.renewal = now.Add(max(holdRetry, h.Life/3))
	if h.Withdrawn {
		d.held = time.Time{}
	} else if h.Life > 0 {
		d.held = now.Add(h.Life)
	}
	return d.renewal
}
