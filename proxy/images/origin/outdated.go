package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
)

// An operator can replace an object, and write its size and hashes into the record. The hash that Glimpse has computed
// is then outdated, and its key leads to the former data. Another size gives the data a new pin and a new private key.
// With the same size, only a read of all data tells the new object from the former one.

// isOutdated reports whether the record contradicts data with this size and this hash (algorithm:hex, or "").
func isOutdated(m image.Image, size int64, hash string) bool {
	algo, value, _ := strings.Cut(hash, ":")
	canCompare := value != "" && m.HashAlgo != nil && *m.HashAlgo == algo && m.HashValue != nil && *m.HashValue != ""
	return m.Size != nil && *m.Size != size || canCompare && !strings.EqualFold(*m.HashValue, value)
}

func isOutdatedContent(m image.Image, c registry.VerifiedContent) bool {
	return isOutdated(m, c.Size, c.Algo+":"+c.Hash)
}

// needsNewHash takes a result of Resolver.content. It reports whether an object of this size may be the former one.
func needsNewHash(c registry.VerifiedContent, ok bool, size int64) bool {
	return !ok && c.Key != "" && c.Size == size
}

// resolveAfterHashing compares all data with the record. The check stores the new hash, or marks the data as wrong.
func (s *Resolver) resolveAfterHashing(ctx context.Context, m image.Image, l image.Location) (Resolved, error) {
	err := ErrBadData
	if s.checkChanged != nil {
		check := func(ctx context.Context) (registry.Pin, error) {
			return registry.Pin{}, s.checkChanged(registry.WithCurrentFacts(ctx), m, l)
		}
		_, err = s.shareCall(ctx, "outdated: "+objectRef(m.ID, l.ID), checkTimeout, check)
	}
	// Also after an error, another node may have stored the hash.
	a, aerr := s.ResolveForAudit(ctx, m, l)
	if aerr == nil && a.Hashed && checkPin(m, l, a.Pin) == nil {
		s.keep(a.Resolved)
		return a.Resolved, nil
	}
	return Resolved{}, image.Wrap(image.Unavailable, cmp.Or(err, aerr, ErrBadData),
		"The image has a new hash, and its data is not known to match this hash.")
}

// A download between the two steps of the operator marks the new object as wrong, because the record still has the
// former hashes. Such a mark says nothing about the new record. The mark does not name the record that has caused it,
// so each node reads the data once for each new record.

// MarkKey identifies a comparison of one version of an object with one state of its record.
func MarkKey(m image.Image, p registry.Pin) string {
	size, none := *cmp.Or(m.Size, new(int64(-1))), new("")
	return fmt.Sprintf("%d %s %d %s %s", p.LocationID, p.Validator, size,
		*cmp.Or(m.Checksum, none), *cmp.Or(m.HashValue, none))
}

// HasNewRecord reports whether the record has other hashes or another size than the data that Glimpse has last found
// correct at a location.
func (s *Resolver) HasNewRecord(ctx context.Context, m image.Image, l image.Location) (bool, error) {
	c, hashed, err := s.cfg.Registry.VerifiedContent(ctx, l.ID)
	if err != nil || hashed {
		return hashed && isOutdatedContent(m, c), err
	}
	_, pinned, err := s.cfg.Registry.LoadPin(ctx, l.ID) // a new checksum hides the pin
	return err == nil && !pinned, err
}

// resolveMarked returns the refusal, unless the data is marked as wrong and matches a new record.
func (s *Resolver) resolveMarked(
	ctx context.Context, m image.Image, l image.Location, p registry.Pin, refusal error,
) (Resolved, error) {
	key := MarkKey(m, p)
	judged, _ := s.judged.Get(l.ID)
	if !p.Corrupt || judged == key || s.checkChanged == nil || !s.needsOwnCheck(ctx, m, l) {
		return Resolved{}, refusal
	}
	r, err := s.resolveAfterHashing(ctx, m, l)
	if err == nil {
		return r, nil
	}
	if errors.Is(err, ErrBadData) {
		s.judged.Add(l.ID, key)
	}
	return Resolved{}, refusal
}

// needsOwnCheck reports whether a read must wait for the check of a location with a new record. If another location is
// known to match the record, the reader takes that one, and the auditor checks this one.
func (s *Resolver) needsOwnCheck(ctx context.Context, m image.Image, l image.Location) bool {
	isNew := false
	for _, o := range m.Locations {
		c, hashed, err := s.cfg.Registry.VerifiedContent(ctx, o.ID)
		if err != nil || hashed && !isOutdatedContent(m, c) {
			return false
		}
		isNew = isNew || hashed && o.ID == l.ID
	}
	near, _ := s.IsNear(ctx, l) // false after an error
	return isNew && near
}
