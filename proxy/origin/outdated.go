package origin

import (
	"cmp"
	"context"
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

// needsNewHash takes a result of Source.content. It reports whether an object of this size may be the former one.
func needsNewHash(c registry.VerifiedContent, ok bool, size int64) bool {
	return !ok && c.Key != "" && c.Size == size
}

// resolveAfterHashing compares all data with the record. The check stores the new hash, or marks the data as wrong.
func (s *Source) resolveAfterHashing(ctx context.Context, m image.Image, l image.Location) (Resolved, error) {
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
