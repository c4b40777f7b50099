package offline

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
)

func isOutage(err error) bool { return err != nil && image.KindOf(err) == image.Unavailable }

// Remember returns the result of read, and saves it for a start without the database. After such a start, the saved value
// replaces an outage. r may be nil.
func (r *Records) Remember[T any](name string, read func() (T, error)) (T, error) {
	value, err := read()
	if r == nil {
		return value, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	saved := r.state.Values[name]
	if r.recalls && isOutage(err) && saved != nil {
		var recalled T
		err = json.Unmarshal(saved, &recalled)
		return recalled, err
	}
	if err != nil {
		return value, err
	}
	text, err := json.Marshal(value)
	if err == nil && !bytes.Equal(text, saved) {
		r.state.Values[name], r.hasNews = text, true
	}
	return value, err
}

// WithFallback answers the questions of a download during an outage, except with registry.WithCurrentFacts. r may be nil.
func (r *Records) WithFallback(inner registry.Registry, reachable func() bool) registry.Registry {
	if r == nil {
		return inner
	}
	return fallback{inner, r, reachable}
}

type fallback struct {
	registry.Registry
	saved     *Records
	reachable func() bool
}

// usesSaved reports whether find has answered instead of ask. A database that is known to be away makes no request wait.
func (f fallback) usesSaved(ctx context.Context, ask func() error, find func() bool) bool {
	//mutate:replace TestRestartedNodeKnowsTheImagesOfItsStore !registry.NeedsCurrentFacts(ctx) => true
	allowed := !registry.NeedsCurrentFacts(ctx)
	if allowed && !f.reachable() && find() {
		return true
	}
	return isOutage(ask()) && allowed && find()
}

// imageInOutage returns nil if the result of ask counts.
func (f fallback) imageInOutage(ctx context.Context, id string, ask func() error) (e *entry) {
	f.usesSaved(ctx, ask, func() bool {
		e, _ = f.saved.find(id)
		return e != nil
	})
	return e
}

// locationInOutage is imageInOutage for the id of a location. The grace has been checked with the record.
func (f fallback) locationInOutage(ctx context.Context, id int64, ask func() error) (e *entry) {
	f.usesSaved(ctx, ask, func() bool {
		f.saved.mu.Lock()
		defer f.saved.mu.Unlock()
		e = f.saved.byLocation[id]
		return e != nil
	})
	return e
}

func (f fallback) Members(ctx context.Context, imageID string) (all []image.Member, err error) {
	e := f.imageInOutage(ctx, imageID, func() error {
		all, err = f.Registry.Members(ctx, imageID)
		return err
	})
	if e == nil {
		return all, err
	}
	return slices.Clone(e.Members), nil
}

func (f fallback) Member(ctx context.Context, imageID, project string) (m image.Member, err error) {
	//mutate:replace TestRestartedNodeKnowsTheImagesOfItsStore m.MemberID == project => true
	isProject := func(m image.Member) bool { return m.MemberID == project }
	e := f.imageInOutage(ctx, imageID, func() error {
		m, err = f.Registry.Member(ctx, imageID, project)
		return err
	})
	if e != nil {
		if i := slices.IndexFunc(e.Members, isProject); i >= 0 {
			return e.Members[i], nil
		}
		return image.Member{}, image.Errorf(image.NotFound, "%s not found in the member list of the image %s.", project, imageID)
	}
	//mutate:false TestOutageUndoesNoChangeThatWasRead
	if err != nil && image.KindOf(err) == image.NotFound {
		if e, _ := f.saved.find(imageID); e != nil && slices.ContainsFunc(e.Members, isProject) {
			f.saved.forget(imageID)
		}
	}
	return m, err
}

func (f fallback) VerifiedContent(ctx context.Context, id int64) (c registry.VerifiedContent, ok bool, err error) {
	e := f.locationInOutage(ctx, id, func() error {
		c, ok, err = f.Registry.VerifiedContent(ctx, id)
		return err
	})
	if e == nil {
		return c, ok, err
	}
	return optional(e.Locations[id].Content)
}

func (f fallback) LoadPin(ctx context.Context, id int64) (p registry.Pin, ok bool, err error) {
	e := f.locationInOutage(ctx, id, func() error {
		p, ok, err = f.Registry.LoadPin(ctx, id)
		return err
	})
	if e == nil {
		return p, ok, err
	}
	return optional(f.saved.pin(e, id, nil))
}

func optional[T any](p *T) (value T, ok bool, err error) {
	if p == nil {
		return value, false, nil
	}
	return *p, true, nil
}

// SavePin keeps the pin of a first read in memory, as for a snapshot that only Ceph has cloned so far.
func (f fallback) SavePin(ctx context.Context, p registry.Pin) (stored registry.Pin, err error) {
	e := f.locationInOutage(ctx, p.LocationID, func() error {
		stored, err = f.Registry.SavePin(ctx, p)
		return err
	})
	if e == nil {
		return stored, err
	}
	return *f.saved.pin(e, p.LocationID, &p), nil
}

// pin returns the pin of a location. A location without one gets first, which may be nil.
func (r *Records) pin(e *entry, id int64, first *registry.Pin) *registry.Pin {
	if p := e.Locations[id].Pin; p != nil {
		return p
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p, ok := e.firstPins[id]; ok {
		return &p
	}
	if first != nil {
		if e.firstPins == nil {
			e.firstPins = map[int64]registry.Pin{}
		}
		e.firstPins[id] = *first
	}
	return first
}

func (f fallback) Holder(ctx context.Context, id int64) (node string, err error) {
	e := f.locationInOutage(ctx, id, func() error {
		node, err = f.Registry.Holder(ctx, id)
		return err
	})
	if e == nil {
		return node, err
	}
	return e.Locations[id].Holder, nil
}

// ManifestSegment never reports a missing file as a missing manifest, because the data would then go unchecked.
func (f fallback) ManifestSegment(ctx context.Context, key string, seg int) (b []byte, ok bool, err error) {
	ask := func() error {
		b, ok, err = f.Registry.ManifestSegment(ctx, key, seg)
		return err
	}
	find := func() bool {
		b = f.saved.readManifest(ctx, key)[seg]
		//mutate:true TestDamagedFilesAreOutagesAndGetReplaced
		return b != nil
	}
	if f.usesSaved(ctx, ask, find) {
		return b, true, nil
	}
	return b, ok, err
}

// readManifest returns the segments by their numbers, or nil.
func (r *Records) readManifest(ctx context.Context, key string) map[int][]byte {
	r.mu.Lock()
	name := r.nameLocked(manifestPrefix, key)
	exists, last := r.files[name], r.lastManifest
	r.mu.Unlock()
	if !exists {
		return nil
	}
	if last.name == name {
		return last.segments
	}
	segments, err := r.gate.Get(ctx, func() (segments map[int][]byte, err error) {
		err = r.readFile(name, &segments)
		return segments, err
	}, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.lastManifest = manifestFile{name, segments}
	case isLost(err):
		r.retireLocked(name)
	}
	return segments
}

// manifestFile is a manifest in memory. The cache asks for all segments in a row.
type manifestFile struct {
	name     string
	segments map[int][]byte
}
