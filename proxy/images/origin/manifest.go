package origin

import (
	"context"
	"errors"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
)

// errLostManifest is the error for a content key without a manifest: after a purge, or while a dump is loaded.
var errLostManifest = fmt.Errorf("the registry has no manifest for the data: %w", chunk.ErrCorrupt)

// Segment returns a part of the manifest of an object. The cache compares chunks with it. The result is nil only for
// a private key, which has no manifest. The error is chunk.ErrCorrupt if the manifest is damaged or lost.
func (s *Resolver) Segment(ctx context.Context, key chunk.Key, seg, count int) (chunk.Segment, error) {
	manifest := manifestKey(key)
	if manifest == "" {
		return nil, nil
	}
	b := s.unsavedSegment(manifest, seg)
	if b == nil {
		var ok bool
		var err error
		if b, ok, err = s.cfg.Registry.ManifestSegment(ctx, manifest, seg); err != nil {
			return nil, err
		}
		if !ok {
			return nil, errLostManifest
		}
	}
	digests, err := chunk.ParseChecksummedSegment(b, seg, count)
	if err != nil {
		s.noteDamagedManifest(manifest, err)
		return nil, errors.Join(err, chunk.ErrCorrupt)
	}
	return digests, nil
}

func (s *Resolver) noteDamagedManifest(manifest string, err error) {
	if _, known := s.damagedManifests.LoadOrStore(manifest, true); !known {
		s.cfg.Log.Error("a manifest in the registry is damaged: it is replaced when all chunks have been read",
			"key", manifest, "error", err)
	}
}

// LoadManifest brings the manifest of an object into the cache. Its errors are those of Resolver.Segment.
type LoadManifest func(ctx context.Context, o chunk.Object) error

// SetLoadManifest comes before the first read through a cache. A location is then resolved together with its manifest,
// so that an image in use stays readable during an outage. If the manifest is damaged or lost, the data gets its private
// key until it is hashed again: images share only chunks that can be checked.
func (s *Resolver) SetLoadManifest(load LoadManifest) { s.loadManifest = load }

// canCheck reports whether the manifest of a hashed location is complete. The error says that this is unknown now.
func (s *Resolver) canCheck(ctx context.Context, o chunk.Object) (bool, error) {
	if s.loadManifest == nil {
		return true, nil
	}
	err := s.loadManifest(ctx, o)
	if errors.Is(err, chunk.ErrCorrupt) {
		s.noteDamagedManifest(manifestKey(o.Key), err)
		return false, nil
	}
	return err == nil, err
}

// HashedKey returns the content key of an object's data. For a private key, it is the key that the data had before its
// manifest was lost, or else "".
func (s *Resolver) HashedKey(o chunk.Object) chunk.Key {
	if o.Key.IsContent() {
		return o.Key
	}
	imageID, locationID, _ := parseRef(o.Ref) // after an error, no location is found
	if r, _, ok := s.recall(imageID, locationID); ok && r.Object.Key == o.Key {
		return r.lostKey
	}
	return ""
}

// LacksManifest reports whether an object has no manifest, or a damaged one.
func (s *Resolver) LacksManifest(k chunk.Key) bool {
	if !k.IsContent() {
		return true
	}
	_, damaged := s.damagedManifests.Load(manifestKey(k))
	return damaged
}

// ContentSaved is called after the registry has the hash and the manifest of a location, which change its cache key.
func (s *Resolver) ContentSaved(c registry.VerifiedContent) {
	s.damagedManifests.Delete(c.Key)
	s.Forget(c.LocationID)
}
