package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

const (
	batch = 500 // objects or locations in one query
	// parallel limits the requests to the stores for single objects.
	parallel = 16
	// maxUnused limits the memory for unused objects of one kind, and for names. Another check finds more.
	maxUnused = 10_000
	// maxDamaged limits the damaged locations in one check.
	maxDamaged = 10_000
	// settled is the time after which all rows and cached data of a deleted image are gone.
	settled = 26 * time.Hour
)

// Problem is something that disagrees.
type Problem struct {
	What    string // description
	Where   string // id of the store, or another place
	ImageID string // "": several images, or none
	Action  string // advice for the operator
	// IsWarning is true for a state that a healthy cloud can have for a long time.
	IsWarning bool
	// PossibleCopy is the URL of an unused object in the store Where, if no store confirms other data of the image.
	PossibleCopy secret.Text
}

// Registry contains the records of the images.
type Registry interface {
	registry.Consistency
	DamagedLocations(ctx context.Context, n int) ([]registry.LocationAudit, error)
	StuckImages(ctx context.Context, n int) ([]string, error)
	ImageSizes(ctx context.Context, imageIDs []string) (map[string]int64, error)
	NameUse(ctx context.Context, imageID string, at image.Location) (registry.NameUse, error)
	AddOrphan(ctx context.Context, imageID, store, node string, at secret.Text) error
}

// Checker compares the database with stores and caches.
type Checker struct {
	Registry Registry
	Stores   *origin.Stores
	NodeID   string
	// IsElsewhere reports whether the file of a location is in the folder of another node.
	IsElsewhere func(ctx context.Context, l image.Location) (bool, error)
	// MayDelete decides about an object with a twin; see registry.Deleter.
	MayDelete func(ctx context.Context, at registry.ImageLocation, everywhere bool) (bool, error)
	// IsFar reports whether the nodes of another zone answer for a store. nil: no store is far.
	IsFar func(st *origin.Store) bool
	// Clustered says that other nodes may have the file of a shared folder, if this folder is only a copy of theirs.
	Clustered    bool
	DeleteUnused bool          // let the reaper delete unused objects that Glimpse has certainly written
	Found        func(Problem) // receives the problems; called by one goroutine at a time
	// Restored says that the records come from a backup. Unknown objects are then problems, and no longer warnings.
	Restored bool
	// RecordsAreGone says that the database has lost its earlier records. Each object may then be the data of an image.
	RecordsAreGone bool
	// CheckName reports whether the id of an image is the name of the image's correct data.
	CheckName func(ctx context.Context, imageID, store string) (NameProblem, error)
	// HasNewRecord reports whether the size or the hashes of an image have changed since the data of a location was
	// last found correct. nil: they have not.
	HasNewRecord func(ctx context.Context, l registry.ImageLocation) (bool, error)
	// CountUnusedCached counts the images that were deleted longer than age ago and still have data in the caches.
	CountUnusedCached func(ctx context.Context, age time.Duration) (int, error)
}

// Result summarizes a check.
type Result struct {
	Locations int // that were checked
	Skipped   int // locations in stores that this node can't check
	// Incomplete is true if there are more unused objects or damaged locations than one check reports.
	Incomplete bool
	// SinceRestore counts the problems that would be warnings without Restored.
	SinceRestore int
}

// Run does one check. An error says that a part of it was not possible.
func (c *Checker) Run(ctx context.Context) (Result, error) {
	r := run{Checker: c, unused: map[objectID]unusedObject{}, names: map[objectID]string{}, failed: map[string]bool{}}
	r.silent, r.spareIn, r.usedStores = map[string]error{}, map[string]string{}, map[string]bool{}
	var errs []error
	for _, st := range c.Stores.All() {
		if err := r.listStore(ctx, &st); err != nil {
			r.failed[st.ID] = true
			if !r.isFar(&st) || !errors.Is(err, backends.ErrUnavailable) { // only its own zone may reach the store
				errs = append(errs, fmt.Errorf("store %s: %w", st.ID, err))
			}
		}
	}
	if ctx.Err() != nil {
		return r.result, errors.Join(errs...)
	}
	errs = append(errs, r.noteFarNames(ctx), r.checkNames(ctx))
	if err := r.checkLocations(ctx); err != nil {
		return r.result, errors.Join(append(errs, err)...) // the unused objects are not certain
	}
	errs = append(errs, r.reportDamaged(ctx), r.reportWrongSizes(ctx), r.reportUnused(ctx), r.checkLeftovers(ctx), r.reportStuck(ctx))
	for _, id := range slices.Sorted(maps.Keys(r.silent)) {
		errs = append(errs, fmt.Errorf("the check is incomplete without the store %s: %w", id, r.silent[id]))
	}
	return r.result, errors.Join(errs...)
}

func (c *Checker) isFar(st *origin.Store) bool { return c.IsFar != nil && c.IsFar(st) }

// run is the state of one check.
type run struct {
	*Checker
	result  Result
	present locationSet // locations with an object in the store
	damaged locationSet // locations that reportDamaged has reported
	unused  map[objectID]unusedObject
	// kept counts the unused objects by kind. Each kind has its own limit, so that leftovers of a Glance hide nothing.
	kept   [objectKinds]int
	names  map[objectID]string // images for checkNames, which adds the action for each problem
	failed map[string]bool     // ids of stores that could not be listed
	// spareIn has a store with an unused object, by the id of its image. It changes only while the stores are listed.
	spareIn map[string]string
	// usedStores has the ids of the stores that a location or an upload names. It is complete after checkLocations.
	usedStores map[string]bool

	mu         sync.Mutex  // guards calls of Found, result.SinceRestore, silent, faulty and wrongSizes
	faulty     locationSet // locations that were reported because they lack the correct data
	wrongSizes []wrongSize
	silent     map[string]error // by id: far stores that did not answer
}

func (r *run) report(p Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Found(p)
}

// reportUnknown reports an unknown object with the id of an image as its name. Many clouds have such leftovers of a Glance.
func (r *run) reportUnknown(p Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	//mutate:true cmd/tests/systest/stores.TestUnknownObjectsAreProblemsOnlyAfterARestore/sqlite
	if r.Restored {
		r.result.SinceRestore++
	} else {
		p.IsWarning = true
	}
	r.Found(p)
}

// objectID identifies an object in a store.
type objectID struct{ store, key string }

// listedObject is an object in a list of a store.
type listedObject struct {
	key string
	at  backends.Locator
}

// listStore looks for the images of all objects in a store. Stores without lists are checked object by object.
func (r *run) listStore(ctx context.Context, st *origin.Store) error {
	if !hasList(st) {
		return nil
	}
	var objects []listedObject
	err := backends.List(ctx, st.Backend, func(key string, at backends.Locator) error {
		objects = append(objects, listedObject{key, at})
		if len(objects) < batch {
			return nil
		}
		err := r.matchObjects(ctx, st, objects)
		objects = objects[:0]
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err == nil && len(objects) > 0 {
		err = r.matchObjects(ctx, st, objects)
	}
	return err
}

func hasList(st *origin.Store) bool {
	_, ok := backends.As[backends.Lister](st.Backend)
	return ok
}

// matchObjects notes the locations of these objects, and the objects that no location of their image names.
func (r *run) matchObjects(ctx context.Context, st *origin.Store, objects []listedObject) error {
	var ids []string
	for _, o := range objects {
		id, _, _ := backends.ParseImageKey(o.key)
		ids = append(ids, id)
	}
	ids = slices.Compact(ids)
	images, err := r.Registry.ObjectOwners(ctx, ids)
	if err != nil {
		return err
	}
	locations := map[string][]registry.ImageLocation{}
	for _, l := range images.Locations {
		key := origin.ObjectKey(l.URL)
		locations[key] = append(locations[key], l)
	}
	written, pending := map[string]bool{}, map[string]bool{} // by key, which several uploads can have
	for _, up := range images.Uploads {
		if key := origin.ObjectKey(up.Locator); up.Store == st.ID || r.Stores.NameOf(up.Location()) == st.ID {
			written[key], pending[key] = true, pending[key] || up.Pending
			r.usedStores[st.ID] = true
		}
	}
	replaced := r.findReplaced(st, images)
	for _, o := range objects {
		used := false
		for _, l := range locations[o.key] {
			if image.LocationIn(st.ID, secret.Text(o.at.Reveal())).MayShareObject(l.Location) {
				used = true
				if r.isIn(st, l.Location) {
					r.present.add(l.ID)
				}
			}
		}
		imageID, token, _ := backends.ParseImageKey(o.key)
		// The folders of all nodes can have the same path, so a location of another node also matches.
		if used && (token != "" && replaced[imageID] || token == "" && r.isOnOtherNode(ctx, st, locations[o.key])) {
			r.noteName(st.ID, imageID)
		}
		if used {
			continue
		}
		exists := slices.Contains(images.Existing, imageID)
		if pending[o.key] || token != "" && hasTwin(locations[o.key], o.at) {
			if exists {
				r.noteUnused(objectID{st.ID, o.key}, unusedObject{at: o.at, imageID: imageID, kind: explainedObject})
			}
			continue
		}
		if token == "" && exists {
			r.noteName(st.ID, imageID)
		}
		kind := classifyObject(token != "", written[o.key], exists)
		r.noteUnused(objectID{st.ID, o.key}, unusedObject{at: o.at, imageID: imageID, imageExists: exists, kind: kind})
	}
	return nil
}

// isIn reports whether a location is in a store. Two stores of the configuration can be the same place.
func (r *run) isIn(st *origin.Store, l image.Location) bool {
	if own := r.Stores.Of(l); own != nil && own.ID == st.ID {
		return true
	}
	return st.Owns != nil && st.Owns(backends.NewLocator(l.URL.Reveal()))
}

// checkLocations reads all locations. It asks the stores for the objects that were not in a list.
func (r *run) checkLocations(ctx context.Context) error {
	stores := r.Stores.All()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for after := int64(0); ; {
		page, err := r.Registry.LocationsAfter(ctx, after, batch)
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		if err := r.compareSizes(ctx, g, page); err != nil {
			return errors.Join(err, g.Wait())
		}
		for _, l := range page {
			after = l.ID
			r.markUsed(stores, l)
			r.usedStores[r.Stores.NameOf(l.Location)] = true
			if !origin.IsReadable(l.Location) {
				continue
			}
			if r.present.has(l.ID) {
				r.result.Locations++
				continue
			}
			st := r.Stores.Of(l.Location)
			elsewhere := !r.canCheck(st)
			if !elsewhere {
				if elsewhere, err = r.IsElsewhere(ctx, l.Location); err != nil {
					return errors.Join(err, g.Wait())
				}
			}
			if elsewhere {
				r.result.Skipped++
				continue
			}
			r.result.Locations++
			g.Go(func() error { return r.checkObject(ctx, st, l) })
		}
		if len(page) < batch {
			return g.Wait()
		}
	}
}

// canCheck reports whether the check asks a store for single objects. st may be nil.
func (r *run) canCheck(st *origin.Store) bool {
	return st != nil && (r.isFar(st) || !r.failed[st.ID] && hasList(st))
}

func (r *run) statObject(ctx context.Context, st *origin.Store, l registry.ImageLocation) error {
	return r.ask(st, func() error {
		_, err := st.Backend.Stat(ctx, origin.Locator(l.ImageID, l.Location))
		return err
	})
}

// ask does not ask a far store again that has not answered. An absent site must not prevent the check of the others.
func (r *run) ask(st *origin.Store, request func() error) error {
	r.mu.Lock()
	err := r.silent[st.ID]
	r.mu.Unlock()
	if err != nil {
		return err
	}
	if err = request(); r.isSilent(st, err) {
		r.mu.Lock()
		r.silent[st.ID] = err
		r.mu.Unlock()
	}
	return err
}

// isSilent reports whether err says that a far store does not answer. Run reports such a store once.
func (r *run) isSilent(st *origin.Store, err error) bool {
	return r.isFar(st) && errors.Is(err, backends.ErrUnavailable)
}

// checkObject reports a missing object, unless the location was removed meanwhile.
func (r *run) checkObject(ctx context.Context, st *origin.Store, l registry.ImageLocation) error {
	err := r.statObject(ctx, st, l)
	if err == nil || r.isSilent(st, err) {
		return nil
	}
	if errors.Is(err, backends.ErrVacant) && st.Unshared && r.Clustered { // a former folder of another node
		return nil
	}
	if !errors.Is(err, backends.ErrNotFound) {
		if r.reportUnnamed(ctx, st, l, err) {
			return nil
		}
		return fmt.Errorf("store %s, image %s: %w", st.ID, l.ImageID, err)
	}
	now, err := r.Registry.ObjectOwners(ctx, []string{l.ImageID})
	if err != nil || !slices.ContainsFunc(now.Locations, func(o registry.ImageLocation) bool { return o.ID == l.ID && origin.IsReadable(o.Location) }) {
		return err
	}
	p := Problem{What: "the data of an image is missing", Where: st.ID, ImageID: l.ImageID}
	p.Action = r.restoreAdvice(st, l)
	if slices.ContainsFunc(now.Locations, func(o registry.ImageLocation) bool { return o.ID != l.ID && r.mayExist(ctx, o) }) {
		p.What, p.Action = "a copy of an image is missing", "glimpse store verify "+st.ID+" IMAGE: the nodes then restore it from another copy"
	}
	r.reportLocation(p, l)
	return nil
}

// reportUnnamed reports a location that fails because the store does not name its place. The data may be intact.
func (r *run) reportUnnamed(ctx context.Context, st *origin.Store, l registry.ImageLocation, cause error) bool {
	action := `see "Stores that move" in docs/stores.md`
	if missing, _ := namePlace(ctx, st, l); missing != "" {
		action = adviseFormer(st, missing)
	} else if !errors.Is(cause, backends.ErrUnnamedPlace) {
		return false
	}
	r.report(Problem{What: "an image is in an unnamed place", Where: st.ID, ImageID: l.ImageID, Action: action})
	return true
}

// restoreAdvice never advises a deletion where this node can't know that the data is lost.
func (r *run) restoreAdvice(st *origin.Store, l registry.ImageLocation) string {
	//mutate:false TestUnusedObjectMayBeTheOnlyCopy
	if store := r.spareIn[l.ImageID]; store != "" {
		return "glimpse db reattach: the store " + store + " has a possible copy. Else restore the object from a backup"
	}
	//mutate:false TestImageInSharedFolderIsNotGivenUp
	if r.Clustered && st.Traits.Folder && !st.Unshared {
		return "run glimpse doctor: if the folder is not really shared, another node has the file. Else restore it from a backup"
	}
	return "restore the object from a backup, or delete the image"
}

// reportLocation reports a location without correct data. If an audit has stored the data again, only the name is left to do.
func (r *run) reportLocation(p Problem, l registry.ImageLocation) {
	p.Action = cmp.Or(r.names[objectID{p.Where, origin.ObjectKey(l.URL)}], p.Action)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faulty.add(l.ID)
	r.Found(p)
}

// mayExist returns false only if an object is certainly missing: the operator is then told to delete the image.
func (r *run) mayExist(ctx context.Context, l registry.ImageLocation) bool {
	st := r.Stores.Of(l.Location)
	if !origin.IsReadable(l.Location) {
		return false
	}
	if st == nil || r.present.has(l.ID) {
		return true
	}
	if elsewhere, err := r.IsElsewhere(ctx, l.Location); elsewhere || err != nil {
		return true
	}
	return !errors.Is(r.statObject(ctx, st, l), backends.ErrNotFound)
}

// reportDamaged reports damaged data that no node could repair. Missing objects are already reported.
func (r *run) reportDamaged(ctx context.Context) error {
	all, err := r.Registry.DamagedLocations(ctx, maxDamaged+1)
	if err != nil {
		return err
	}
	if len(all) > maxDamaged {
		all, r.result.Incomplete = all[:maxDamaged], true
	}
	damaged := map[int64]bool{}
	for _, d := range all {
		damaged[d.LocationID] = true
	}
	for page := range slices.Chunk(all, batch) {
		var ids []string
		for _, d := range page {
			ids = append(ids, d.ImageID)
		}
		slices.Sort(ids)
		now, err := r.Registry.ObjectOwners(ctx, slices.Compact(ids))
		if err != nil {
			return err
		}
		for _, l := range now.Locations {
			if st := r.Stores.Of(l.Location); damaged[l.ID] && !r.damaged.has(l.ID) && st != nil && r.mayExist(ctx, l) {
				p := Problem{What: "the data of an image is damaged", Where: st.ID, ImageID: l.ImageID}
				if p.Action, err = r.adviseOnDamage(ctx, st, l, now.Locations, damaged); err != nil {
					return err
				}
				r.reportLocation(p, l)
				r.damaged.add(l.ID)
			}
		}
	}
	return nil
}

// adviseOnDamage offers to delete the image only if no copy can be correct. locations include those of the image.
func (r *run) adviseOnDamage(
	ctx context.Context, st *origin.Store, l registry.ImageLocation,
	locations []registry.ImageLocation, damaged map[int64]bool,
) (string, error) {
	if r.HasNewRecord != nil {
		//mutate:false TestDamagedImageIsGivenUpOnlyWithoutHope
		if isNew, err := r.HasNewRecord(ctx, l); isNew || err != nil {
			return "glimpse store verify " + st.ID + " IMAGE: the record has new hashes, which the data may match", err
		}
	}
	isOther := func(o registry.ImageLocation) bool {
		return o.ImageID == l.ImageID && !damaged[o.ID] && r.mayExist(ctx, o)
	}
	//mutate:false TestDamagedImageIsGivenUpOnlyWithoutHope
	if slices.ContainsFunc(locations, isOther) {
		return "restore the object from a backup, or from another copy of the image", nil
	}
	return r.restoreAdvice(st, l), nil
}

// checkLeftovers looks for rows and cached data of deleted images.
func (r *run) checkLeftovers(ctx context.Context) error {
	tables, err := r.Registry.CountLeftovers(ctx, settled)
	for _, t := range tables {
		what := fmt.Sprintf("rows of %d deleted images, locations or uploads", t.Count)
		r.report(Problem{What: what, Where: t.Table, Action: "glimpse service run purger"})
	}
	n, cerr := r.CountUnusedCached(ctx, settled)
	if n > 0 {
		r.report(Problem{What: fmt.Sprintf("cached data of %d deleted images", n), Where: "cache", Action: "glimpse cache prune"})
	}
	return errors.Join(err, cerr)
}

// reportStuck only warns, because such images endanger no data.
func (r *run) reportStuck(ctx context.Context) error {
	ids, err := r.Registry.StuckImages(ctx, maxDamaged)
	for _, id := range ids {
		r.report(Problem{
			What: "an image has been saving for more than a day", Where: "images", ImageID: id, IsWarning: true,
			Action: "unless a Glance still receives its data, delete the image and upload it again",
		})
	}
	return err
}

// locationSet is a set of location ids. Ids are nearly consecutive, so each needs little more than a bit.
type locationSet struct{ words map[int64]uint64 }

func (s *locationSet) add(id int64) {
	if s.words == nil {
		s.words = map[int64]uint64{}
	}
	s.words[id/64] |= 1 << (id % 64)
}

func (s *locationSet) has(id int64) bool { return s.words[id/64]&(1<<(id%64)) != 0 }
