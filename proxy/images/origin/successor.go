package origin

import (
	"context"
	"errors"
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A move removes a location while downloads still read it. If the cache key names this location, no other location can
// serve the key. The reader then needs another key, and a proof that both keys name the same bytes.

// NeedsFirstHash reports whether Glimpse has never hashed the data. Data with a lost manifest still has its hash.
func (r Resolved) NeedsFirstHash() bool { return !r.Hashed && r.lostKey == "" }

// IsBoundToLocation reports whether only the current location can serve the cache key.
func (c Copies) IsBoundToLocation() bool { return !c.Hashed || c.s.cfg.Share == "off" }

// FindSuccessor returns another location with the same bytes, if the current location has left its image. cause is the
// error of the read. load returns the present record, because a cached record may still have the old location.
func (c Copies) FindSuccessor(
	ctx context.Context, cause error, load func(ctx context.Context, id string) (image.Image, error),
) (Copies, bool) {
	isAbsent := errors.Is(cause, chunk.ErrNotFound) || errors.Is(cause, chunk.ErrUnresolved) ||
		errors.Is(cause, chunk.ErrUnavailable)
	if !isAbsent || errors.Is(cause, chunk.ErrCorrupt) || !c.IsBoundToLocation() {
		return c, false
	}
	if errors.As(cause, new(*registry.DatabaseOutage)) { // the client must not wait for the database again
		return c, false
	}
	ctx, cancel := context.WithTimeout(registry.WithCurrentFacts(ctx), statTimeout)
	defer cancel()
	content := c.findContentKey(ctx)
	if content == "" {
		return c, false
	}
	m, err := load(ctx, c.m.ID)
	isCurrent := func(l image.Location) bool { return l.ID == c.LocationID && IsReadable(l) }
	if err != nil || slices.ContainsFunc(m.Locations, isCurrent) {
		return c, false
	}
	for _, l := range c.s.sortLocations(m) {
		r, err := c.s.ResolveUncached(ctx, m, l)
		//mutate:replace proxy/images/operations.TestDownloadContinuesOnlyWithProvenData == content => != ""
		if err == nil && manifestKey(r.Object.Key) == content {
			return Copies{Resolved: r, s: c.s, m: m, last: ErrNoData}, true
		}
	}
	return c, false
}

// findContentKey returns the key of the manifest for the version that the reader has begun with, or "". The hash in the
// record is no proof, because nobody may have compared the old location with that hash.
func (c Copies) findContentKey(ctx context.Context) string {
	if c.Hashed {
		return manifestKey(c.Object.Key)
	}
	content, hashed, err := c.s.cfg.Registry.VerifiedContent(ctx, c.LocationID)
	if err != nil || !hashed {
		return ""
	}
	pin, pinned, err := c.s.cfg.Registry.LoadPin(ctx, c.LocationID)
	//mutate:replace proxy/images/operations.TestDownloadContinuesOnlyWithProvenData pin.Validator != c.Object.Validator => false
	if err != nil || !pinned || pin.Corrupt || pin.Size != c.Object.Size || pin.Validator != c.Object.Validator {
		return ""
	}
	return content.Key
}
