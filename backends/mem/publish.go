package mem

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
func (w *writer) PublicName(_ context.Context, imageID string) (backends.PublicName, error) {
	w.public = w.s.locator(imageID)
	if _, err := w.s.findObject(w.public); err == nil {
		return backends.PublicName{}, fmt.Errorf("mem: %w", backends.ErrExists)
	}
	return backends.PublicName{At: w.public}, nil
}

// Publish implements backends.PublicWriter.
func (w *writer) Publish(claim backends.Claim) { w.claim = claim }

// AbortPublic implements backends.Publisher. The identity of an object is its validator.
func (s *Store) AbortPublic(_ context.Context, name backends.PublicName) (complete bool, err error) {
	o, err := s.findObject(name.At)
	if errors.Is(err, backends.ErrNotFound) {
		return false, nil
	}
	return o.validator == name.Identity, err
}

// Identify implements backends.Identifier.
func (s *Store) Identify(_ context.Context, at backends.Locator) (backends.Identity, []backends.Container, error) {
	o, err := s.findObject(at)
	return backends.Identity{ID: o.validator}, nil, err
}
