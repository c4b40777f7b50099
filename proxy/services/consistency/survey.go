package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

const (
	surveyBatch = 5000
	maxPlaces   = 200
	// maxSamples is the number of a place's newest images that the survey tries, until one opens.
	maxSamples = 20
	// placeTimeout limits the samples of one place, and the search for links in one store.
	placeTimeout = 5 * time.Second
)

// Survey finds the store of each location that needs data, and opens one image in each place. It never opens or names
// the locations of users.
type Survey struct {
	Registry registry.Consistency
	Stores   *origin.Stores
	// IsNear reports whether this node reads a location itself. nil: the node reads all configured stores.
	IsNear func(context.Context, image.Location) (bool, error)
}

// Places is the result of a Survey.
type Places struct {
	Locations int
	OfUsers   int
	Omitted   int      // locations beyond maxPlaces
	Closed    []*Place // in which no image has opened
}

// Place is a folder, bucket, container or pool with images.
type Place struct {
	Store   *origin.Store // nil: no store has the place
	StoreID string        // without a Store, the id that the locations name, or ""
	Count   int
	Err     error
	Missing string // the entry that the store's list of former places lacks, or ""
	Remedy  string

	scheme, name string // name is "" if a user may have chosen the place
	samples      []registry.ImageLocation
}

// Run does the survey.
func (s Survey) Run(ctx context.Context) (Places, error) {
	result, places, err := s.group(ctx)
	if err != nil {
		return result, err
	}
	var g errgroup.Group
	g.SetLimit(parallel)
	for _, p := range places {
		g.Go(func() error { return s.openSample(ctx, p) })
	}
	err = g.Wait()
	result.Closed = slices.DeleteFunc(places, func(p *Place) bool { return p.Err == nil })
	for _, p := range result.Closed {
		p.Remedy = s.advise(p, result.Closed)
	}
	return result, cmp.Or(err, ctx.Err())
}

// group sorts all locations into places.
func (s Survey) group(ctx context.Context) (result Places, places []*Place, err error) {
	type placeKey struct{ store, scheme, server, name string }
	byKey, targets := map[placeKey]*Place{}, s.findLinks(ctx)
	err = ForEachLocation(ctx, s.Registry, func(l registry.ImageLocation) {
		result.Locations++
		st := s.Stores.Of(l.Location)
		//mutate:false cmd/glimpse/node/storage.TestSurveyOnlyCountsLocationsOfUsers
		if st != nil && isOfUser(ctx, st, l) {
			result.OfUsers++
			return
		}
		key := placeKey{store: l.Metadata[image.StoreKey]}
		if scheme, _, ok := strings.Cut(l.URL.Reveal(), "://"); ok {
			key.scheme = scheme
		}
		if st != nil {
			key.store = st.ID
		}
		//mutate:replace TestSurveyNamesNoPlaceOfURLWithSecret st != nil || => true ||
		if origin.IsWrittenFor(l.ImageID, l.Location) && (st != nil || image.IsWithoutSecret(l.URL)) {
			o := image.ParseObject(l.URL)
			key.server, key.name = o.Place()
			key.name = cmp.Or(targets[key.name+o.Key], strings.TrimSuffix(backends.ContainerBase(key.name, o.Key), "/"))
		}
		p := byKey[key]
		if p == nil && len(places) == maxPlaces {
			result.Omitted++
			return
		} else if p == nil {
			p = &Place{Store: st, StoreID: key.store, scheme: key.scheme, name: key.name}
			byKey[key], places = p, append(places, p)
		}
		p.Count++
		p.samples = append(p.samples[max(0, len(p.samples)+1-maxSamples):], l)
	})
	return result, places, err
}

// ForEachLocation calls fn for all locations that need data, the oldest first.
func ForEachLocation(ctx context.Context, r registry.Consistency, fn func(registry.ImageLocation)) error {
	for after := int64(0); ; {
		page, err := r.LocationsAfter(ctx, after, surveyBatch)
		for _, l := range page {
			after = l.ID
			fn(l)
		}
		if err != nil || len(page) < surveyBatch {
			return err
		}
	}
}

// isOfUser reports whether a user may have chosen the place of a location. Users can't add files.
func isOfUser(ctx context.Context, st *origin.Store, l registry.ImageLocation) bool {
	switch {
	case st.Traits.Folder:
		return false
	case st.Traits.Anonymous || !origin.IsWrittenFor(l.ImageID, l.Location):
		return true
	case !st.Credentials || st.Contains(l.URL):
		return false
	}
	_, isStores := namePlace(ctx, st, l)
	return !isStores
}

func namePlace(ctx context.Context, st *origin.Store, l registry.ImageLocation) (missing string, isStores bool) {
	if namer, ok := backends.As[backends.PlaceNamer](st.Backend); ok {
		return namer.NamePlace(ctx, origin.Locator(l.ImageID, l.Location))
	}
	return "", false
}

// findLinks returns the folders to which symbolic links lead, by the paths of the links.
func (s Survey) findLinks(ctx context.Context) map[string]string {
	targets := map[string]string{}
	for _, st := range s.Stores.All() {
		if folders, ok := backends.As[backends.LinkLister](st.Backend); ok {
			ctx, cancel := context.WithTimeout(ctx, placeTimeout)
			_ = folders.Links(ctx, func(from, to string) { targets[from] = path.Dir(to) }) // the samples show a sick folder
			cancel()
		}
	}
	return targets
}

// openSample sets p.Err unless an image opens, or only other nodes can tell.
func (s Survey) openSample(ctx context.Context, p *Place) error {
	if p.Store == nil {
		p.Err = origin.ErrUnknownStore
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	for _, l := range slices.Backward(p.samples) {
		isNear, err := !p.Store.Recorded, error(nil)
		if s.IsNear != nil {
			if isNear, err = s.IsNear(ctx, l.Location); err != nil {
				return err
			}
		}
		if !isNear {
			continue
		}
		r, err := backends.WithoutRetries(p.Store.Backend).Open(limited, origin.Locator(l.ImageID, l.Location), "", 0, 0)
		if p.Err = err; err == nil {
			return r.Close()
		}
		if !errors.Is(err, backends.ErrNotFound) { // further refused logins could lock an account
			p.Missing, _ = namePlace(limited, p.Store, l)
			break
		}
	}
	return nil
}

// Cause describes a closed place.
func (p *Place) Cause() string {
	images := fmt.Sprintf("(locations: %d, such as that of the image %s)", p.Count, p.samples[len(p.samples)-1].ImageID)
	name := cmp.Or(p.Missing, p.name, "a place")
	switch {
	case p.scheme == "":
		return "the node can't decrypt some locations " + images
	case p.Store == nil && p.StoreID != "":
		return fmt.Sprintf("images use the store %.64s, which the configuration lacks %s", p.StoreID, images)
	case p.Store == nil:
		return fmt.Sprintf("images have %.20q locations, and the configuration has no such store %s", p.scheme, images)
	case p.Missing != "":
		return fmt.Sprintf("images are in %s, which stores.%s does not name %s", name, p.StoreID, images)
	case errors.Is(p.Err, backends.ErrNotFound):
		return fmt.Sprintf("%s contains none of the images that were tried in the store %s %s", name, p.StoreID, images)
	}
	return fmt.Sprintf("the store %s can't open images in %s (%v) %s", p.StoreID, name, p.Err, images)
}

// IsEncrypted reports whether the locations are no URLs.
func (p *Place) IsEncrypted() bool { return p.scheme == "" }

// advise gives all places of a store the same line, because a second line would replace the first one.
func (s Survey) advise(p *Place, closed []*Place) string {
	switch {
	case p.IsEncrypted():
		return "set api.metadata_encryption_key to the key with which Glance or the other nodes have written them"
	case p.Store == nil:
		const add = "add the store, as the other nodes or Glance have it"
		if st := s.Stores.Of(image.Location{URL: p.samples[0].URL}); st != nil && st.Traits.FormerKey != "" && p.name != "" {
			return add + "; or, " + adviseFormer(st, p.name)
		}
		return add
	case p.Missing == "":
		return "mount or repair this place, or start the node on the machine that has it; glimpse db check lists the images"
	}
	var names []string
	for _, o := range closed {
		if o.Store == p.Store && o.Missing != "" {
			names = append(names, o.Missing)
		}
	}
	return adviseFormer(p.Store, names...)
}

// adviseFormer returns the whole line for the configuration. Only the operator knows whether a place was the store's.
func adviseFormer(st *origin.Store, names ...string) string {
	var quoted []string
	for _, name := range slices.Concat(st.FormerNames, names) {
		if name = fmt.Sprintf("%q", name); !slices.Contains(quoted, name) {
			quoted = append(quoted, name)
		}
	}
	return fmt.Sprintf("if the store has used this place (see \"Stores that move\" in docs/stores.md), "+
		"add to stores.%s: %s: [%s]", st.ID, st.Traits.FormerKey, strings.Join(quoted, ", "))
}
