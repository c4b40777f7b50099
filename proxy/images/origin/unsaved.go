package origin

import (
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Unsaved describes the data of a location that this node has hashed while the registry did not
// answer. This node uses it as if the registry had it.
type Unsaved struct {
	LocationKey chunk.Key // see Resolver.LocationKey
	Node        string    // the only node that can read the object, or ""
	Pin         registry.Pin
	Content     registry.VerifiedContent // not used if the pin is corrupt
	Segments    [][]byte                 // the manifest
}

// unsavedHashes contains an Unsaved for each location id.
type unsavedHashes struct {
	mu struct {
		sync.Mutex
		entries map[int64]Unsaved
	}
}

// AddUnsaved makes this node use hashes that the registry does not have yet.
func (s *Resolver) AddUnsaved(u Unsaved) {
	s.unsaved.mu.Lock()
	if s.unsaved.mu.entries == nil {
		s.unsaved.mu.entries = map[int64]Unsaved{}
	}
	s.unsaved.mu.entries[u.Pin.LocationID] = u
	s.unsaved.mu.Unlock()
	s.ContentSaved(u.Content)
}

// RemoveUnsaved ends the effect of AddUnsaved, because the registry has the hashes or has refused them.
func (s *Resolver) RemoveUnsaved(locationID int64) {
	s.unsaved.mu.Lock()
	delete(s.unsaved.mu.entries, locationID)
	s.unsaved.mu.Unlock()
	s.Forget(locationID)
}

// LocationKey identifies a version of a location's data, without a secret. It changes with the URL except the login.
func (s *Resolver) LocationKey(m image.Image, l image.Location, size int64, validator string) chunk.Key {
	return s.privateKey(m, l, size, validator)
}

// findUnsaved returns ok=false for another location with the same row id.
func (s *Resolver) findUnsaved(m image.Image, l image.Location) (u Unsaved, ok bool) {
	s.unsaved.mu.Lock()
	u, ok = s.unsaved.mu.entries[l.ID]
	s.unsaved.mu.Unlock()
	//mutate:replace proxy/images/hashing.TestUnsavedHashIsNotUsedForAnotherLocation ok && u.LocationKey == s.LocationKey(m, l, u.Pin.Size, u.Pin.Validator) => ok
	return u, ok && u.LocationKey == s.LocationKey(m, l, u.Pin.Size, u.Pin.Validator)
}

// unsavedSegment returns a part of a manifest that the registry does not have yet, or nil.
func (s *Resolver) unsavedSegment(manifest string, seg int) []byte {
	s.unsaved.mu.Lock()
	defer s.unsaved.mu.Unlock()
	for _, u := range s.unsaved.mu.entries {
		if u.Content.Key == manifest && !u.Pin.Corrupt && seg < len(u.Segments) {
			return u.Segments[seg]
		}
	}
	return nil
}
