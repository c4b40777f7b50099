package origin

import (
	"context"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Audited is a location that is read to find damage.
type Audited struct {
	Resolved
	Pin     registry.Pin
	Known   bool                     // the registry had the pin before this audit
	Content registry.VerifiedContent // the zero value if Glimpse has not hashed the data
	// Outdated: Glimpse has hashed data of this size, and the record has another hash now. For data that is marked
	// as wrong, any size counts.
	Outdated bool
}

// ResolveForAudit also resolves wrong data. This node does not remember it, because downloads must not use it.
func (s *Resolver) ResolveForAudit(ctx context.Context, m image.Image, l image.Location) (a Audited, err error) {
	ctx = registry.WithCurrentFacts(ctx)
	st := s.stores.Of(l)
	if st == nil {
		return a, ErrUnknownStore
	}
	placement, err := s.placement(ctx, st, l)
	if err != nil {
		return a, err
	}
	if a.Pin, a.Known, err = s.pin(ctx, m, l, st, st.Backend, placement); err != nil {
		return a, err
	}
	size := a.Pin.Size
	if m.Size != nil {
		size = *m.Size
	}
	c, hashed, err := s.content(ctx, m, l, size)
	if err != nil {
		return a, err
	}
	if !hashed {
		a.Resolved = s.combine(m, l, st, placement, a.Pin, nil)
		a.Outdated = needsNewHash(c, hashed, size) || a.Pin.Corrupt && c.Key != ""
		if m.Size == nil && hasCommonHash(m) { // the pin may lack late segments, so the hash judges a longer object
			if now, err := s.StatObject(ctx, a.Resolved); err == nil { // the caller's own request reports an error
				size = max(size, now.Size)
			}
		}
		a.Object.Size = size
		return a, nil
	}
	a.Resolved, a.Content = s.combine(m, l, st, placement, a.Pin, &c), c
	return a, nil
}

// hasCommonHash reports whether the record has a hash that every audit can compute.
func hasCommonHash(m image.Image) bool {
	isSet := func(s *string) bool { return s != nil && *s != "" }
	isCommon := m.HashAlgo != nil && (*m.HashAlgo == "sha256" || *m.HashAlgo == "sha512")
	return isSet(m.Checksum) || isCommon && isSet(m.HashValue)
}

// StatObject asks the store for size and validator. backends.ErrNotFound means that no other node can have the data.
func (s *Resolver) StatObject(ctx context.Context, r Resolved) (backends.Info, error) {
	info, err := r.Store.Backend.Stat(ctx, r.Locator)
	if err != nil && (r.Object.OriginNode == "" || r.Object.OriginNode != s.cfg.NodeID) {
		err = s.missingHere(r.Store, err)
	}
	return info, err
}

// The same data can get another validator: in a copy of the store, after a restore, or with another web server. A
// manifest proves each chunk. Without one, the data is compared with the record's hash before it is read further.

// checkTimeout limits the time in which a store must send all data of an image.
const checkTimeout = 6 * time.Hour

// CheckChanged reads the data at a location whose object has another validator than its pin. It replaces
// the pin, and stores the hash and the manifest if the record has a hash to compare with.
type CheckChanged func(ctx context.Context, m image.Image, l image.Location) error

// SetCheckChanged comes before the first read. Without it, changed objects without a manifest are not read.
func (s *Resolver) SetCheckChanged(check CheckChanged) { s.checkChanged = check }

// acceptChanged returns the candidate with the present validator if its data is correct. While the image
// has other locations, the check runs in the background.
func (s *Resolver) acceptChanged(ctx context.Context, m image.Image, c candidate) (candidate, bool) {
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == c.LocationID })
	if s.checkChanged == nil || i < 0 {
		return c, false
	}
	l := m.Locations[i]
	if !c.Hashed {
		if len(s.stores.ByWeight(m)) > 1 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithCancel(ctx)
			cancel()
		}
		_, err := s.shareCall(ctx, "changed: "+objectRef(m.ID, l.ID), checkTimeout, func(ctx context.Context) (registry.Pin, error) {
			return registry.Pin{}, s.checkChanged(ctx, m, l)
		})
		if err != nil {
			return c, false
		}
		r, err := s.ResolveLocation(ctx, m, l)
		//mutate:replace proxy/images/operations.TestHashJudgesLongerObjectWithoutSize || r.Object.Size != c.Object.Size =>
		if err != nil || r.Object.Size != c.Object.Size {
			return c, false
		}
		c.Resolved = r
	}
	c.validator, c.accepted = c.Object.Validator, true
	//mutate:replace proxy/images/operations.TestChangedDataWithoutHashIsNotMixed c.Hashed => true
	return c, c.Hashed
}
