package delegate

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// The function of an update checks the permissions of a user, so it can't travel. The caller runs it without a lock, and the
// delegate stores the result if the record is still the same.

const (
	// After maxTries outdated records, the caller locks the image itself.
	maxTries = 8
	// A request reads its record before the update. The last maxSeen records of up to maxSeenSize bytes save a second read.
	maxSeen, maxSeenSize = 64, 64 << 10
)

var errOutdated = image.Errorf(image.Conflict, "The image has changed meanwhile.")

// change is the result of an update's function.
type change struct {
	ID     string
	Before string      // digest of the record
	After  image.Image // the URLs of unchanged locations are empty

	Quota    *int64  // for UpdateWithinQuota
	Tag      *string // for UpdateTag; Before and After have no other tag
	TagLimit int
}

// Get implements registry.Images.
func (r *Registry) Get(ctx context.Context, id string) (image.Image, error) {
	m, err := r.Registry.Get(ctx, id)
	if err == nil && r.service.isFar() && m.MemorySize() <= maxSeenSize {
		r.seen.Add(id, m.Clone())
	}
	return m, err
}

// Update implements registry.Images.
func (r *Registry) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	return r.update(ctx, change{ID: id}, fn)
}

// UpdateWithinQuota implements registry.Quotas.
func (r *Registry) UpdateWithinQuota(ctx context.Context, id string, quota int64, fn func(*image.Image) error) (image.Image, error) {
	return r.update(ctx, change{ID: id, Quota: &quota}, fn)
}

// UpdateTag implements registry.Tags.
func (r *Registry) UpdateTag(ctx context.Context, id, tag string, limit int, fn func(*image.Image) error) (image.Image, error) {
	return r.update(ctx, change{ID: id, Tag: &tag, TagLimit: limit}, fn)
}

func (r *Registry) update(ctx context.Context, c change, fn func(*image.Image) error) (m image.Image, err error) {
	for try := 0; try < maxTries && r.service.HasDelegate(ctx); try++ {
		before, isGuess := r.seen.Peek(c.ID)
		r.seen.Remove(c.ID)
		if !isGuess {
			if before, err = r.Registry.Get(ctx, c.ID); err != nil {
				return image.Image{}, err
			}
		}
		c.After = c.visiblePart(before)
		c.Before = digest(c.After)
		if err := fn(&c.After); err != nil {
			//mutate:false TestChangeNeedsTheRecordThatWasChecked
			if isGuess {
				continue
			}
			return image.Image{}, err
		}
		// A delegate of an earlier version would not record that the image must return as deactivated.
		//mutate:false TestCallerDeletesDeactivatedImageItself
		if before.Status == image.Deactivated && c.After.Status == image.PendingDelete {
			break
		}
		hideURLs(&c.After, before)
		if m, err = r.change(ctx, c); !errors.Is(err, errOutdated) {
			restoreURLs(&m, before)
			return m, err
		}
	}
	return r.updateHere(ctx, c, fn)
}

func (r *Registry) updateHere(ctx context.Context, c change, fn func(*image.Image) error) (image.Image, error) {
	switch {
	case c.Quota != nil:
		return r.Registry.UpdateWithinQuota(ctx, c.ID, *c.Quota, fn)
	case c.Tag != nil:
		return r.Registry.UpdateTag(ctx, c.ID, *c.Tag, c.TagLimit, fn)
	}
	return r.Registry.Update(ctx, c.ID, fn)
}

func (r *Registry) storeChange(ctx context.Context, c change) (image.Image, error) {
	return r.updateHere(ctx, c, func(m *image.Image) error {
		//mutate:false TestChangeNeedsTheRecordThatWasChecked
		if digest(c.visiblePart(*m)) != c.Before {
			return errOutdated
		}
		after := c.After.Clone()
		restoreURLs(&after, *m)
		if c.Tag != nil {
			after.Tags = setTag(m.Tags, *c.Tag, slices.Contains(after.Tags, *c.Tag))
		}
		*m = after
		return nil
	})
}

// findChanged returns the result of a storeChange that has committed.
func (r *Registry) findChanged(ctx context.Context, _ string, c change) (image.Image, error) {
	m := c.After
	if m.Status != image.Deleted && m.Status != image.PendingDelete {
		return r.Registry.Get(ctx, c.ID)
	}
	m.UpdatedAt = time.Now().UTC().Truncate(time.Second)
	m.DeletedAt, m.Version = new(m.UpdatedAt), m.Version+1
	switch _, err := r.HeldImage(ctx, c.ID); {
	case err == nil:
		//mutate:delete TestLostAnswerOfDeletionKeepsHeldData
		m.Locations = nil
	case image.KindOf(err) != image.NotFound:
		return image.Image{}, err
	}
	return m, nil
}

// visiblePart returns a copy of the record for the function of the update.
func (c change) visiblePart(m image.Image) image.Image {
	if c.Tag != nil {
		m.Tags = setTag(nil, *c.Tag, slices.Contains(m.Tags, *c.Tag))
	}
	return m.Clone()
}

func setTag(tags []string, tag string, isSet bool) []string {
	if isSet && !slices.Contains(tags, tag) {
		return append(tags, tag)
	}
	return slices.DeleteFunc(tags, func(other string) bool { return other == tag && !isSet })
}

// digest covers all fields, because a Glance does not change the version of a record.
func digest(m image.Image) string {
	h := sha256.New()
	_ = json.NewEncoder(h).Encode(m) // the database has no times that JSON refuses
	for _, l := range m.Locations {
		//mutate:replace TestChangeNeedsTheRecordThatWasChecked l.URL.Reveal() => l.URL
		fmt.Fprintf(h, "%q", l.URL.Reveal())
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

func hideURLs(m *image.Image, before image.Image) {
	m.Locations = slices.Clone(m.Locations) // the function of the update may keep the list
	for i, l := range m.Locations {
		if l.URL == urlOf(before, l.ID) {
			m.Locations[i].URL = ""
		}
	}
}

func restoreURLs(m *image.Image, before image.Image) {
	for i, l := range m.Locations {
		if l.URL == "" {
			m.Locations[i].URL = urlOf(before, l.ID)
		}
	}
}

func urlOf(m image.Image, location int64) secret.Text {
	if i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == location }); i >= 0 {
		return m.Locations[i].URL
	}
	return ""
}
