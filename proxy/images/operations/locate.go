package operations

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// sizeTimeout limits the first request to a location that a caller adds.
const sizeTimeout = 20 * time.Second

// NewLocation is the store and the URL from which an image's data will be read.
type NewLocation struct {
	image.Location
	Anonymous bool // Glimpse uses none of its own credentials
	Direct    bool // the store is one into which Nova writes snapshots
	Size      int64
	Validator string
}

var errOwnObject = errors.New("the location names an object of the store, which users may not add")

// invalidLocation hides the cause. Otherwise users could explore the network by adding locations.
func invalidLocation(err error) error { return image.Wrap(image.Invalid, err, "Invalid location") }

// Locations checks and records the locations that callers add or remove, and keeps the access rights of their data.
type Locations struct {
	deleter *Deleter

	// See Config.
	registry Registry
	stores   *origin.Stores
	hashing  *hashing.Service
	limits   image.Limits
	quotas   *quota.Service
	log      *slog.Logger
}

// Locate finds the store for a URL. It prefers the store that contains the object, then the store that the metadata names, and
// then any store that supports the scheme. It sends no request. It refuses schemes that are not open to callers, because they
// could give access to files or credentials of this node.
func (s *Locations) Locate(url string, metadata map[string]string) (NewLocation, error) {
	scheme, _, ok := strings.Cut(url, "://")
	scheme = strings.ToLower(scheme)
	if !ok {
		return NewLocation{}, invalidLocation(nil)
	}
	at := secret.Text(scheme + url[len(scheme):])
	st := s.stores.Of(image.LocationIn(metadata[image.StoreKey], at))
	if st == nil || !slices.Contains(st.Schemes, scheme) {
		st = s.stores.Of(image.Location{URL: at})
	}
	//mutate:replace proxy/api.TestPatchRefusesInvalidLocations || !slices.Contains(st.UserSchemes, scheme) =>
	if st == nil || !slices.Contains(st.UserSchemes, scheme) {
		return NewLocation{}, invalidLocation(nil)
	}
	meta := s.stores.Metadata(st, backends.NewLocator(url), metadata)
	_, direct := backends.As[backends.DirectStore](st.Backend)
	return NewLocation{URL: secret.Text(url), Metadata: meta, Status: string(image.Active), Anonymous: st.Traits.Anonymous, Direct: direct}, nil
}

// DetermineSize asks the store for the size of data that a caller wants to add to image m. For untrusted callers, it
// uses only the credentials in the URL, and refuses data that they may not read.
func (s *Locations) DetermineSize(
	ctx context.Context, p NewLocation, m image.Image, trusted bool,
) (NewLocation, error) {
	ctx, cancel := context.WithTimeout(backends.WithProposedLocation(ctx), sizeTimeout)
	defer cancel()
	if st := s.findCluster(ctx, p, m.ID); st != nil {
		p.Metadata = s.stores.Metadata(st, backends.NewLocator(p.URL.Reveal()), p.Metadata)
	}
	at := backends.NewLocator(p.URL.Reveal())
	if trusted {
		at = origin.Locator(m.ID, p.Location)
	} else if err := s.checkReadable(ctx, p, m); err != nil {
		return p, err
	}
	info, err := s.stores.Of(p.Location).Backend.Stat(ctx, at)
	switch {
	case errors.Is(err, backends.ErrCircuitOpen):
		return p, origin.Unavailable(err)
	case err != nil:
		return p, invalidLocation(err)
	case info.Size <= 0: // unknown or empty
		return p, invalidLocation(nil)
	case info.Size > s.limits.SizeCap:
		return p, tooLarge(s.limits)
	}
	p.Size, p.Validator = info.Size, info.Validator
	return p, nil
}

// findCluster returns the store of a snapshot that several stores claim, or nil. Sites often have pools with the same name,
// and only the cluster knows its fsid if the Ceph configuration lacks it.
func (s *Locations) findCluster(ctx context.Context, p NewLocation, imageID string) *origin.Store {
	owners := slices.DeleteFunc(s.stores.Known(), func(st origin.Store) bool {
		return !p.Direct || st.Zone == "" || st.Owns == nil || !st.Owns(backends.NewLocator(p.URL.Reveal()))
	})
	if len(owners) < 2 {
		return nil
	}
	// All stores are asked at once, so that an absent site delays no other one.
	ctx, found := context.WithCancel(ctx)
	defer found()
	var asking sync.WaitGroup
	var match atomic.Pointer[origin.Store]
	for _, st := range owners {
		if d, ok := backends.As[backends.DirectStore](st.Backend); ok {
			asking.Go(func() {
				if at, err := d.DirectLocation(ctx, imageID); err == nil && at.Reveal() == p.URL.Reveal() {
					match.Store(&st)
					found()
				}
			})
		}
	}
	asking.Wait()
	return match.Load()
}

// checkReadable returns an error if users may not add the location to image m. The node reads the configured stores
// with its own credentials. There, they may add only the object that Nova writes for this image, under Nova's URL.
// Elsewhere, they may not add the data of another owner's image.
func (s *Locations) checkReadable(ctx context.Context, p NewLocation, m image.Image) error {
	if p.Anonymous {
		return nil
	}
	if d, ok := backends.As[backends.DirectStore](s.stores.Of(p.Location).Backend); ok {
		direct, err := d.DirectLocation(ctx, m.ID)
		if err != nil {
			return origin.Unavailable(err)
		}
		//mutate:false TestUsersAddOnlySnapshotsOfNova
		if direct.Reveal() != p.URL.Reveal() {
			return invalidLocation(errOwnObject)
		}
	} else if s.stores.Owner(p.URL) != nil {
		//mutate:delete TestUsersCanNotAddObjectsOfStores
		return invalidLocation(errOwnObject)
	}
	project := ""
	if m.Owner != nil {
		project = *m.Owner
	}
	others, err := s.registry.IsReferencedByOthers(ctx, p.Location, project)
	//mutate:replace proxy/api.TestLocationOfAnotherProjectsImageIsRefused && others => && others && false
	if err == nil && others {
		err = invalidLocation(nil)
	}
	return err
}

// UpdateLocations changes the locations of an image with fn, like Registry.Update. It stores the sizes and validators
// of new ones, and deletes the data of removed ones unless another image uses it. With hash, the data is hashed
// later.
func (s *Locations) UpdateLocations(
	ctx context.Context, id string, places []NewLocation, hash bool, fn func(*image.Image) error,
) (image.Image, error) {
	var wish registry.Job
	//mutate:false TestHashingContinuesAfterCrash
	if hash {
		var err error
		if wish, err = s.hashing.Request(ctx, id); err != nil {
			return image.Image{}, err
		}
	}
	var before []image.Location
	m, err := s.quotas.Update(ctx, s.registry, id, func(m *image.Image) error {
		before = slices.Clone(m.Locations)
		return fn(m)
	})
	if err != nil {
		return m, err // the hashing service finds the unnecessary job and drops it
	}
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	s.pinNew(after, m, before, places)
	for _, l := range before {
		if !slices.ContainsFunc(m.Locations, func(n image.Location) bool { return n.ID == l.ID }) {
			s.deleter.deleteDataOrDefer(after, m, l)
		}
	}
	if hash {
		s.hashing.Release(after, wish)
	}
	return m, nil
}

// pinNew stores the sizes and validators of new locations. Otherwise the first read determines them.
func (s *Locations) pinNew(ctx context.Context, m image.Image, before []image.Location, places []NewLocation) {
	for _, l := range m.Locations {
		old := slices.ContainsFunc(before, func(b image.Location) bool { return b.ID == l.ID })
		i := slices.IndexFunc(places, func(p NewLocation) bool { return p.URL == l.URL })
		if old || i < 0 {
			continue
		}
		p := registry.Pin{LocationID: l.ID, Size: places[i].Size, Validator: places[i].Validator}
		if _, err := s.registry.SavePin(ctx, p); err != nil {
			s.log.Warn("the size of a new location was not saved; it is determined again at the first read", "image", m.ID, "location", l.ID, "error", err)
		}
	}
}
