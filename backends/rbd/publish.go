//go:build ceph

package rbd

import (
	"context"
	"errors"
	"fmt"

	"glimpse/backends"
)

var (
	_ backends.Publisher    = (*Store)(nil)
	_ backends.PublicWriter = (*writer)(nil)
)

// PublicName implements backends.PublicWriter.
func (w *writer) PublicName(ctx context.Context, imageID string) (backends.PublicName, error) {
	if !isValidKey(imageID) {
		return backends.PublicName{}, errInvalidKey
	}
	w.public = w.at
	w.public.image = imageID
	switch _, err := w.s.readID(ctx, w.public.locator()); {
	//mutate:false TestStoreSuite/Glance/the_id
	case err == nil:
		return backends.PublicName{}, fmt.Errorf("rbd: %w", backends.ErrExists)
	case !errors.Is(err, backends.ErrNotFound):
		return backends.PublicName{}, err
	}
	return backends.PublicName{At: w.public.locator()}, nil
}

// Publish implements backends.PublicWriter.
func (w *writer) Publish(claim backends.Claim) { w.claim = claim }

// AbortPublic implements backends.Publisher. The identity is the id of the image.
func (s *Store) AbortPublic(ctx context.Context, name backends.PublicName) (complete bool, err error) {
	id, err := s.readID(ctx, name.At)
	if errors.Is(err, backends.ErrNotFound) {
		return false, nil
	}
	//mutate:replace TestStoreSuite/Glance/late id == name.Identity => id != ""
	return err == nil && id == name.Identity, err
}

// readID returns the id to which the name of an image leads. It reads the object rbd_id.<name>, because the image
// can't be opened after an interrupted rename. The object contains a length of four bytes, and then the id.
func (s *Store) readID(ctx context.Context, at backends.Locator) (string, error) {
	return s.callOnPool(ctx, at, func(h *poolHandle, p imageRef) (string, error) {
		var b [128]byte
		n, err := h.pool.Read("rbd_id."+p.image, b[:], 0)
		return string(b[4:max(n, 4)]), err
	})
}

// giveName renames the complete image to its public or its private name.
func (w *writer) giveName(ctx context.Context, id string) (backends.Locator, error) {
	public := backends.PublicName{At: w.public.locator(), Identity: id}
	return backends.CommitPublic(ctx, w.claim, public, w.Locator(), func(at backends.Locator) error {
		return w.runTask(ctx, func() error {
			h, p, err := w.s.openPoolOf(context.Background(), at)
			if err != nil {
				return err
			}
			defer func() { _ = h.close() }()
			if err := h.renameImage(w.name, p.image); err != nil {
				return err
			}
			w.ended = true
			return nil
		})
	})
}
