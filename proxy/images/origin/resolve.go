package origin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
)

// registryTimeout bounds the wait for the registry if this node remembers the location anyway.
const registryTimeout = 500 * time.Millisecond

// Resolver finds the location from which an image is read, with its size, version, hash and cache key. It implements
// cachestore.Manifests.
type Resolver struct {
	cfg    Config
	stores *Stores
	health *Health
	tasks  *tasks

	resolved         *lru.Cache[int64, resolvedEntry] // by the row ids of locations
	judged           *lru.Cache[int64, string]        // the MarkKey with which marked data was wrong again
	damagedManifests sync.Map                         // keys of manifests
	unsaved          unsavedHashes
	loadManifest     LoadManifest // nil: see SetLoadManifest
	checkChanged     CheckChanged // nil: see SetCheckChanged
	peers            Peers        // nil: see Parts.SetPeers
}

// Resolved is a location with known store, size and validator.
type Resolved struct {
	Object     chunk.Object // the data as the cache knows it
	LocationID int64
	Store      *Store
	Locator    backends.Locator
	Hashed     bool // Glimpse has hashed the data: the object has a content key and a manifest
	// ImageHash is the sha256 or sha512 that Glimpse has computed, as algorithm:hex. It is "" until it is known.
	ImageHash string

	identity string    // of the location
	checksum *string   // of the record
	isUsers  bool      // see Store.IsUsers
	isProven bool      // see ProvenByHash
	lostKey  chunk.Key // the content key, if its manifest is damaged or lost

	siblings *[]image.Location // all locations of the image; nil: it has only this one
}

// ProvenByHash returns a location that is read in any version, because the caller compares a hash of all data.
func (r Resolved) ProvenByHash() Resolved {
	r.Object.Validator, r.isProven = "", true
	return r
}

// FindLocation returns the image and the location to which an object refers. If the image has no
// such location any more, it returns the image and chunk.ErrNotFound.
func (s *Resolver) FindLocation(ctx context.Context, o chunk.Object) (image.Image, image.Location, error) {
	return findLocation(ctx, s.cfg.Images, o)
}

func findLocation(ctx context.Context, images Images, o chunk.Object) (image.Image, image.Location, error) {
	id, locationID, err := parseRef(o.Ref)
	if err != nil {
		return image.Image{}, image.Location{}, err
	}
	m, err := images.Get(ctx, id)
	if err != nil {
		return image.Image{}, image.Location{}, err
	}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == locationID })
	if i < 0 {
		return m, image.Location{}, fmt.Errorf("origin: the location is gone: %w", chunk.ErrNotFound)
	}
	return m, m.Locations[i], nil
}

// find resolves the location to which an object refers. If that location is gone and the object has
// a content key, another location of the image with the same key will do.
func (s *Resolver) find(ctx context.Context, o chunk.Object) (image.Image, Resolved, error) {
	m, l, err := s.FindLocation(ctx, o)
	if m.ID == "" {
		return m, Resolved{}, err
	}
	if err == nil {
		var r Resolved
		r, err = s.ResolveLocation(ctx, m, l)
		if err == nil && !r.Hashed && o.Key.IsContent() { // another node may have hashed the data a moment ago
			r, err = s.lookUp(ctx, m, l, withRetries)
		}
		switch {
		case err != nil:
		case r.Object.Key == o.Key || s.hadKey(m, l, r, o):
			return m, r, nil
		default:
			return m, r, fmt.Errorf("origin: the object is known by another key: %w", chunk.ErrChanged)
		}
	}
	if o.Key.IsContent() {
		for _, l := range s.sortLocations(m) {
			if r, err := s.ResolveLocation(ctx, m, l); err == nil && r.Object.Key == o.Key {
				return m, r, nil
			}
		}
	}
	// The image was converted during the download. Its former data stays for some time; see registry.ReplaceData.
	r, ok, failed := s.findReplaced(ctx, m, o)
	if ok {
		return m, r, nil
	}
	if image.KindOf(failed) == image.Unavailable && !errors.Is(failed, ErrBadData) {
		err = failed // the data may exist
	}
	return m, Resolved{}, err
}

// hadKey reports whether an object has the private key from before its data was hashed. Its readers continue.
func (s *Resolver) hadKey(m image.Image, l image.Location, r Resolved, o chunk.Object) bool {
	return r.Hashed && o.Size == r.Object.Size && o.Key == s.privateKey(m, l, o.Size, o.Validator)
}

// Resolve returns the first location of an image that its store can read now. Stores in prefer
// come first, in this order, then those of this zone, then stores with a greater weight.
func (s *Resolver) Resolve(ctx context.Context, m image.Image, prefer ...string) (Resolved, error) {
	r, _, err := s.resolveAny(ctx, m, s.sortLocations(m, prefer...))
	return r, err
}

// resolveAny is resolveFirst, but prefers any other location to a file on a node that does not run: only caches have its data.
func (s *Resolver) resolveAny(
	ctx context.Context, m image.Image, locations []image.Location,
) (Resolved, []image.Location, error) {
	r, rest, err := s.resolveFirst(ctx, m, locations)
	if err != nil || len(rest) == 0 || !s.isOnStoppedNode(r) {
		return r, rest, err
	}
	if other, after, err := s.resolveAny(ctx, m, rest); err == nil && !s.isOnStoppedNode(other) {
		return other, after, nil
	}
	return r, rest, nil
}

func (s *Resolver) isOnStoppedNode(r Resolved) bool {
	return r.Object.OriginNode != "" && s.cfg.IsRunning != nil && !s.cfg.IsRunning(r.Object.OriginNode)
}

// resolveFirst returns the first location that can be resolved, and those after it. Retries follow if no store answers.
func (s *Resolver) resolveFirst(
	ctx context.Context, m image.Image, locations []image.Location,
) (Resolved, []image.Location, error) {
	rounds := []func(backends.Store) backends.Store{backends.WithoutRetries, withRetries}
	if len(locations) == 1 {
		rounds = rounds[1:]
	}
	var last error
	for _, wrap := range rounds {
		last = ErrNoData
		unavailable := false
		for i, l := range locations {
			r, err := s.resolveWith(ctx, m, l, wrap)
			if err == nil {
				return r, locations[i+1:], nil
			}
			last = moreImportantError(last, fmt.Errorf("store %s: %w", s.stores.NameOf(l), err))
			unavailable = unavailable || errors.Is(err, backends.ErrUnavailable)
		}
		if ctx.Err() != nil || !unavailable {
			break
		}
	}
	return Resolved{}, nil, last
}

func withRetries(s backends.Store) backends.Store { return s }

// ResolveLocation resolves one location, also from memory during an outage: the data of a location never changes.
func (s *Resolver) ResolveLocation(ctx context.Context, m image.Image, l image.Location) (Resolved, error) {
	return s.resolveWith(ctx, m, l, withRetries)
}

// ResolveUncached is ResolveLocation without the memory of this node.
func (s *Resolver) ResolveUncached(ctx context.Context, m image.Image, l image.Location) (Resolved, error) {
	return s.lookUp(registry.WithCurrentFacts(ctx), m, l, withRetries)
}

// resolveWith is ResolveLocation for a store that wrap has changed.
func (s *Resolver) resolveWith(
	ctx context.Context, m image.Image, l image.Location, wrap func(backends.Store) backends.Store,
) (Resolved, error) {
	old, fresh, known := s.recall(m.ID, l.ID)
	//mutate:replace TestLocationWithReusedIDIsResolvedAgain known && old.identity == l.Identity(m.ID) => known
	known = known && old.identity == l.Identity(m.ID)
	//mutate:delete proxy/images/operations.TestNewHashEndsReadsOfRememberedData
	known = known && !isOutdated(m, old.Object.Size, old.ImageHash)
	known = known && (old.checksum == nil || m.Checksum == nil || *old.checksum == *m.Checksum)
	if known && fresh {
		return old, nil
	}
	lookup := ctx
	if known {
		var cancel context.CancelFunc
		lookup, cancel = context.WithTimeout(ctx, registryTimeout)
		defer cancel()
	}
	r, err := s.lookUp(lookup, m, l, wrap)
	if known && ctx.Err() == nil && (lookup.Err() != nil || image.KindOf(err) == image.Unavailable) && !errors.Is(err, ErrBadData) {
		// The next reads don't wait for the registry.
		s.resolved.Add(old.LocationID, resolvedEntry{Resolved: old, until: time.Now().Add(resolvedFor), inOutage: true})
		return old, nil
	}
	return r, err
}

func (s *Resolver) lookUp(
	ctx context.Context, m image.Image, l image.Location, wrap func(backends.Store) backends.Store,
) (Resolved, error) {
	st := s.stores.Find(ctx, l)
	if st == nil {
		return Resolved{}, ErrUnknownStore
	}
	if u, ok := s.findUnsaved(m, l); ok {
		if err := checkPin(m, l, u.Pin); err != nil {
			return Resolved{}, err
		}
		return s.remember(m, l, st, s.placementOn(st, u.Node), u.Pin, &u.Content), nil
	}
	placement, err := s.placement(ctx, st, l)
	if err != nil {
		return Resolved{}, err
	}
	pin, _, err := s.pin(ctx, m, l, st, wrap(st.Backend), placement)
	if err != nil {
		return Resolved{}, err
	}
	refusal := checkPin(m, l, pin)
	if refusal != nil && !s.wasRestored(ctx, m, l, wrap(st.Backend), &pin) {
		return s.resolveMarked(ctx, m, l, pin, refusal)
	}
	c, hashed, err := s.content(ctx, m, l, pin.Size)
	if err != nil {
		return Resolved{}, err
	}
	//mutate:false proxy/images/operations.TestReplacedDataFollowsItsRecord
	if needsNewHash(c, hashed, pin.Size) {
		return s.resolveAfterHashing(ctx, m, l)
	}
	r := s.combine(m, l, st, placement, pin, nil)
	//mutate:replace TestUnverifiedHashGivesNoAccessToOtherData hashed { => hashed || m.HashValue != nil { c.Key = "c:sha512:" + *m.HashValue
	if hashed {
		shared := s.combine(m, l, st, placement, pin, &c)
		checked, err := s.canCheck(ctx, shared.Object)
		if err != nil {
			return Resolved{}, err
		}
		r.ImageHash, r.lostKey = shared.ImageHash, shared.Object.Key
		//mutate:true proxy/images/hashing.TestKeyProvesDataWithoutItsManifest
		if checked {
			r = shared
		}
	}
	if refusal != nil && !r.Hashed { // only a manifest shows whether the new data is correct
		return Resolved{}, refusal
	}
	s.keep(r)
	return r, nil
}

// remember builds the Resolved of a location, and caches it. c is nil if Glimpse has not hashed the data.
func (s *Resolver) remember(
	m image.Image, l image.Location, st *Store, placement chunk.Object, pin registry.Pin, c *registry.VerifiedContent,
) Resolved {
	r := s.combine(m, l, st, placement, pin, c)
	s.keep(r)
	return r
}

func (s *Resolver) combine(
	m image.Image, l image.Location, st *Store, placement chunk.Object, pin registry.Pin, c *registry.VerifiedContent,
) Resolved {
	r := Resolved{LocationID: l.ID, Store: st, Locator: Locator(m.ID, l), Object: placement, Hashed: c != nil, identity: l.Identity(m.ID)}
	r.Object.Size, r.Object.Validator, r.Object.Ref = pin.Size, pin.Validator, objectRef(m.ID, l.ID)
	r.Object.Key = s.privateKey(m, l, pin.Size, pin.Validator)
	r.isUsers, r.checksum = st.IsUsers(m, l), m.Checksum
	if len(m.Locations) > 1 {
		r.siblings = new(slices.Clone(m.Locations))
	}
	if c != nil {
		r.Object.FormerKey = r.Object.Key
		r.Object.Size = c.Size
		r.Object.Key = s.contentKey(m, l, *c, pin.Validator)
		if c.Algo != manifestAlgorithm {
			r.ImageHash = c.Algo + ":" + c.Hash
		}
	}
	return r
}

// AddUpload remembers the location of a new upload and returns its object for the cache. It sends no request.
func (s *Resolver) AddUpload(
	m image.Image, l image.Location, st *Store, c registry.VerifiedContent, validator string,
) chunk.Object {
	node := ""
	if st.Unshared {
		node = s.cfg.NodeID
	}
	pin := registry.Pin{LocationID: l.ID, Size: c.Size, Validator: validator}
	return s.remember(m, l, st, s.placementOn(st, node), pin, &c).Object
}

// StagedObject returns the object under which the cache stores the chunks of staged data. ok is
// false if their key depends on the location, because staged data has none yet.
func (s *Resolver) StagedObject(
	m image.Image, st *Store, c registry.VerifiedContent, validator string,
) (o chunk.Object, ok bool) {
	if s.cfg.Share == "off" {
		return o, false
	}
	node := ""
	if st.Unshared {
		node = s.cfg.NodeID
	}
	o = s.placementOn(st, node)
	o.Size, o.Validator, o.Ref = c.Size, validator, objectRef(m.ID, 0)
	o.Key = s.contentKey(m, image.Location{}, c, validator)
	return o, true
}

// content returns the hash that Glimpse has computed for a location, or else for another one with the same size. Its
// manifest then shows, chunk by chunk, whether both hold the same data. An outdated hash comes with ok=false.
func (s *Resolver) content(
	ctx context.Context, m image.Image, l image.Location, size int64,
) (c registry.VerifiedContent, ok bool, err error) {
	if c, ok, err = s.cfg.Registry.VerifiedContent(ctx, l.ID); ok || err != nil {
		return c, ok && !isOutdatedContent(m, c), err
	}
	for _, o := range m.Locations {
		if o.ID == l.ID || !IsReadable(o) {
			continue
		}
		other, found, err := s.cfg.Registry.VerifiedContent(ctx, o.ID)
		if err != nil {
			return c, false, err
		}
		if found && other.Size == size {
			if c = other; !isOutdatedContent(m, c) {
				return c, true, nil
			}
		}
	}
	return c, false, nil
}

// A resolved location changes only when its data has been hashed or found to be bad. This node forgets the location then. If
// another node has done it, this node notices after resolvedFor.
const resolvedFor = 5 * time.Second

type resolvedEntry struct {
	Resolved
	until    time.Time
	inOutage bool // the registry has not confirmed it
}

// Doubt makes the next reader ask the registry whether another node has hashed a location, except during an outage.
func (s *Resolver) Doubt(locationID int64) {
	if e, ok := s.resolved.Peek(locationID); ok && !e.inOutage {
		s.resolved.Add(locationID, resolvedEntry{Resolved: e.Resolved})
	}
}

// recall returns a location that this node remembers. fresh is false if it was resolved long ago: such a location is used
// while the registry does not answer. A database may give the row id of a purged location to a location of another image, so
// the image must be the same.
func (s *Resolver) recall(imageID string, locationID int64) (r Resolved, fresh, ok bool) {
	e, ok := s.resolved.Get(locationID)
	ok = ok && e.Object.Ref == objectRef(imageID, locationID)
	return e.Resolved, ok && time.Now().Before(e.until), ok
}

func (s *Resolver) keep(r Resolved) {
	s.resolved.Add(r.LocationID, resolvedEntry{Resolved: r, until: time.Now().Add(resolvedFor)})
}

// Forget removes a location from the memory of this node.
func (s *Resolver) Forget(locationID int64) { s.resolved.Remove(locationID) }

// Uploader returns the node that received the upload of an object's image, or "" if it got its data in another way.
func (s *Resolver) Uploader(ctx context.Context, o chunk.Object) (node string, err error) {
	id, _, err := parseRef(o.Ref)
	if err != nil {
		return "", err
	}
	return s.cfg.Registry.UploadNode(ctx, id)
}
