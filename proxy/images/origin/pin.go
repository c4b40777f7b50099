package origin

import (
	"context"
	"fmt"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A store can report a wrong size for a while: Swift builds a large object from a listing, which can be late. So a size
// that contradicts the record is never final.

// correctionTimeout limits the wait for the registry when a read replaces a wrong pin.
const correctionTimeout = 3 * time.Second

func newPin(m image.Image, l image.Location, size int64, validator string) registry.Pin {
	return registry.Pin{LocationID: l.ID, Size: size, Validator: validator, Identity: l.Identity(m.ID)}
}

func contradictsRecord(m image.Image, p registry.Pin) bool { return m.Size != nil && p.Size != *m.Size }

// isDoubtful reports whether a pin may come from a wrong answer. No client has received a byte of such a version.
func isDoubtful(m image.Image, p registry.Pin) bool {
	return contradictsRecord(m, p) || m.Size == nil && p.Size == 0
}

// pin returns the version of a location's object that all reads must find. known says that the registry already had it.
func (s *Resolver) pin(
	ctx context.Context, m image.Image, l image.Location, st *Store, b backends.Store, placement chunk.Object,
) (p registry.Pin, known bool, err error) {
	if p, known, err = s.cfg.Registry.LoadPin(ctx, l.ID); err == nil && !known {
		p, err = s.statFirst(ctx, m, l, st, b, placement)
	}
	if err != nil || !isDoubtful(m, p) {
		return p, known, err
	}
	old := p // the shared call can outlive this function
	correct := func(ctx context.Context) (registry.Pin, error) { return s.correctPin(ctx, m, l, b, old) }
	if now, err := s.shareCall(ctx, "again: "+objectRef(m.ID, l.ID), statTimeout, correct); err == nil {
		return now, false, nil
	}
	return p, known, context.Cause(ctx)
}

// correctPin replaces a doubtful pin if the store has a better answer now. This node asks the store itself, because a
// coordinator would return the stored pin.
func (s *Resolver) correctPin(
	ctx context.Context, m image.Image, l image.Location, b backends.Store, old registry.Pin,
) (registry.Pin, error) {
	info, err := b.Stat(ctx, Locator(m.ID, l))
	if err != nil {
		return old, err
	}
	p := newPin(m, l, info.Size, info.Validator)
	//mutate:replace TestWrongPinIsCorrected || old.Corrupt && p.Validator == old.Validator =>
	if isDoubtful(m, p) || old.Corrupt && p.Validator == old.Validator {
		return old, ErrBadData
	}
	ctx, cancel := context.WithTimeout(ctx, correctionTimeout)
	defer cancel()
	stored, ok, err := s.cfg.Registry.LoadPin(ctx, l.ID)
	if err != nil || ok && !isDoubtful(m, stored) { // another node was faster
		return stored, err
	}
	_ = s.cfg.Registry.ReplacePin(ctx, p) // as in savePin, reads work without it, and the next read tries again
	return p, nil
}

// savePin stores the first pin of a location, unless the pin contradicts the record or the database is read-only. The
// location then stays without a pin. Cached data still has the size and the validator in its key.
func (s *Resolver) savePin(ctx context.Context, m image.Image, p registry.Pin) (registry.Pin, error) {
	if contradictsRecord(m, p) {
		return p, nil
	}
	stored, err := s.cfg.Registry.SavePin(ctx, p)
	if registry.IsReadOnly(err) {
		return p, nil
	}
	return stored, err
}

// checkPin returns ErrBadData if the data must not be served.
func checkPin(m image.Image, l image.Location, p registry.Pin) error {
	if p.Corrupt {
		return ErrWrongHash
	}
	if contradictsRecord(m, p) {
		err := fmt.Errorf("%w: location %d has %d bytes, and the record says %d", ErrBadData, l.ID, p.Size, *m.Size)
		return image.Wrap(image.Unavailable, err, "The image's data does not match its size.")
	}
	return nil
}

// wasRestored reports whether the object of a corrupt location was replaced since its audit, by one of
// the right size. It then changes the pin. The next audit removes the mark in the registry.
func (s *Resolver) wasRestored(
	ctx context.Context, m image.Image, l image.Location, b backends.Store, p *registry.Pin,
) bool {
	if !p.Corrupt || m.Size == nil {
		return false
	}
	info, err := b.Stat(ctx, Locator(m.ID, l))
	//mutate:replace proxy/services/auditing.TestUnrepairableDataIsMarkedUntilItIsRestored || info.Validator == p.Validator =>
	if err != nil || info.Validator == "" || info.Validator == p.Validator || info.Size != *m.Size {
		return false
	}
	*p = registry.Pin{LocationID: l.ID, Size: info.Size, Validator: info.Validator}
	return true
}
