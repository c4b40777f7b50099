//go:build ceph

package rbd

import (
	"context"
	"errors"
	"time"

	"glimpse/backends"

	ceph "github.com/ceph/go-ceph/rbd"
)

// ownImage returns the image of a key in the store's own pool.
func (s *Store) ownImage(ctx context.Context, key string) (imageRef, error) {
	c, err := s.acquire(ctx)
	if err != nil {
		return imageRef{}, err
	}
	defer c.release()
	return imageRef{c.fsid, s.cfg.Pool, key, snapshotName}, nil
}

// names returns the names of all images in the pool of a location.
func (s *Store) names(ctx context.Context, p imageRef) ([]string, error) {
	return s.callOnPool(ctx, p.locator(), func(h *poolHandle, _ imageRef) ([]string, error) { return ceph.GetImageNames(h.pool) })
}

// allKeys stands for all keys. It is not a valid key.
const allKeys = uploadPrefix

// Pending lists the unfinished uploads. Ceph updates the time of the last write at most once
// a minute.
func (s *Store) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	p, err := s.ownImage(ctx, allKeys)
	if err != nil {
		return err
	}
	names, err := s.names(ctx, p)
	if err != nil {
		return err
	}
	for _, name := range names {
		key, isUpload := parseUploadName(name)
		if !isUpload {
			continue
		}
		t, err := s.callOnPool(ctx, p.locator(), func(h *poolHandle, _ imageRef) (t ceph.Timespec, err error) {
			if err := h.openImage(name, "", false); err != nil {
				return t, err
			}
			return h.image.GetModifyTimestamp()
		})
		if errors.Is(err, backends.ErrNotFound) {
			continue // the upload has ended since the list
		}
		if err != nil {
			return err
		}
		p.image = key
		if err := fn(p.locator(), time.Unix(t.Sec, t.Nsec)); err != nil {
			return err
		}
	}
	return nil
}

// Abort removes the unfinished uploads to a location. If another node still writes to one of
// them, Abort returns ErrInUse. This is also the case for half a minute after a crash of
// that node.
func (s *Store) Abort(ctx context.Context, at backends.Locator) error {
	p, err := parseLocator(at)
	if err != nil {
		return err
	}
	names, err := s.names(ctx, p)
	if err != nil {
		return err
	}
	for _, name := range names {
		if key, isUpload := parseUploadName(name); !isUpload || key != p.image {
			continue
		}
		s.mu.Lock()
		w := s.writers[name]
		s.mu.Unlock()
		if w != nil {
			if err := w.runTask(ctx, w.abandon); err != nil && !errors.Is(err, errEnded) {
				return err
			}
		}
		if err := runOnPool(ctx, s, at, func(h *poolHandle, _ imageRef) error { return h.removeUpload(name) }); err != nil {
			return err
		}
	}
	return nil
}

// List lists the images in the store's pool.
func (s *Store) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	p, err := s.ownImage(ctx, allKeys)
	if err != nil {
		return err
	}
	names, err := s.names(ctx, p)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, _, ok := backends.ParseImageKey(name); !ok {
			continue
		}
		p.image = name
		if err := fn(name, p.locator()); err != nil {
			return err
		}
	}
	return nil
}

var _ backends.DirectStore = (*Store)(nil)

// DirectLocation returns the location that Nova gives to a snapshot: the protected snapshot of an
// image in the store's pool, which has the id of Glance's image as its name.
func (s *Store) DirectLocation(ctx context.Context, imageID string) (backends.Locator, error) {
	at, err := s.ownImage(ctx, imageID)
	if err != nil {
		return backends.Locator{}, translateError(err)
	}
	return at.locator(), nil
}
