package origin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Store is one image store.
type Store struct {
	ID, Type, Description string
	Weight                int            // an image is read from the store with the greatest weight
	ReadOnly              bool           // takes no uploads
	StoreRaw              bool           // keeps the raw disk in a qcow2 image instead of the image
	RawRule               RawRule        // limits StoreRaw and glimpse store convert to some images
	MemoryOnly            bool           // its data is not cached on disk
	Zone                  string         // only nodes of this zone read the store; "": all nodes that are not edge nodes
	Unshared              bool           // a folder that only this node can read
	NoDiskCache           bool           // with Unshared: data from the folders of other nodes is not cached on disk either
	Schemes               []string       // URL schemes of the locations in stores of this type
	UserSchemes           []string       // the part of Schemes that callers may use in new locations
	Properties            map[string]any // shown to admins
	Backend               backends.Store
	Owns                  func(backends.Locator) bool              // reports whether a location is in this store and not in another one of its type; nil: unknown
	Credentials           bool                                     // its locations contain credentials
	Metadata              func(backends.Locator) map[string]string // of a new location, in addition to the store's id; nil: none

	// Former recognizes the locations that the store owns through a former place; nil: the store has no such place.
	Former      func(backends.Locator) bool
	FormerNames []string // the entries of the configuration
	// FSID is set for a Ceph whose configuration lacks the fsid, so that Owns compares only the pool. The value is nil
	// until the cluster has answered.
	FSID *atomic.Pointer[string]

	// Recorded is true if the configuration of this node lacks the store, and other nodes have described it in the database.
	Recorded  bool
	Limited   bool            // reads can wait for rate_limit or max_streams
	Limits    backends.Limits // the values of these keys
	Timeout   time.Duration   // 0: backends.DefaultTimeout
	PerTenant bool            // the store writes with the token of the user

	Traits backends.Traits      // must be open.Traits(Type): the name of the type alone has no effect
	Writes *backends.WriteWatch // receives the errors of uploads; may be nil
}

// Stores are the configured and the recorded image stores. Stores finds the store of a location.
type Stores struct {
	list      []Store
	defaultID string
	single    bool
	known     atomic.Pointer[[]*Store] // the elements of list, and then the recorded stores
	refresh   func(context.Context)    // nil: no store is recorded
	formerIDs sync.Map                 // unknown ids of owned locations, for which Find has asked the database
}

// NewStores returns the stores of a configuration. Without a defaultID, uploads must name their store. singleStore is
// Glance's old mode without store ids.
func NewStores(list []Store, defaultID string, singleStore bool) (*Stores, error) {
	s := &Stores{list: list, defaultID: defaultID, single: singleStore}
	s.SetRecorded(nil)
	if defaultID != "" && s.ByID(defaultID) == nil {
		return nil, fmt.Errorf("default_store: there is no store %q", defaultID)
	}
	return s, nil
}

// All returns the configured stores in their order. Known also has the recorded ones.
func (s *Stores) All() []Store { return slices.Clone(s.list) }

// DefaultID returns the id of the store that takes uploads by default, or "".
func (s *Stores) DefaultID() string { return s.defaultID }

// ByID returns a store, or nil if it is neither configured nor recorded.
func (s *Stores) ByID(id string) *Store {
	for _, st := range *s.known.Load() {
		if st.ID == id {
			return st
		}
	}
	return nil
}

// NameOf returns the name of a location's store for messages, also of one that the configuration lacks.
func (s *Stores) NameOf(l image.Location) string {
	if st := s.Of(l); st != nil {
		return st.ID
	}
	if id := l.Metadata[image.StoreKey]; id != "" {
		return strconv.Quote(id)
	}
	scheme, _, _ := strings.Cut(l.URL.Reveal(), ":")
	return fmt.Sprintf("for %.20q locations", scheme)
}

// Metadata returns the metadata of a new location: given, that of the store's driver, and the id of the store.
func (s *Stores) Metadata(st *Store, at backends.Locator, given map[string]string) map[string]string {
	m := map[string]string{}
	if st.Metadata != nil {
		maps.Copy(m, st.Metadata(at))
	}
	delete(m, image.StoreKey)
	for name, v := range given {
		if _, ok := m[name]; !ok {
			m[name] = v
		}
	}
	if !s.single {
		m[image.StoreKey] = st.ID
	}
	return m
}

// ForCallers returns the image with the locations that callers may see, in the order of ByWeight: only complete
// copies, without the credentials of stores, and with the store's id in all metadata. Records of an old Glance lack
// these ids. Glance adds them when it reads the image. Here a read writes nothing, so it waits for no lock and
// overwrites no change.
func (s *Stores) ForCallers(m image.Image) image.Image {
	m.Locations = s.ByWeight(m)
	for i, l := range m.Locations {
		//mutate:delete proxy/api.TestCallersSeeNoCredentialsOfStores
		m.Locations[i].URL = image.WithoutCredentials(l.URL)
		st := s.Of(l)
		if s.single || st == nil || l.Metadata[image.StoreKey] == st.ID {
			continue
		}
		metadata := maps.Clone(l.Metadata)
		if metadata == nil {
			metadata = map[string]string{}
		}
		metadata[image.StoreKey] = st.ID
		m.Locations[i].Metadata = metadata
	}
	return m
}

// ByWeight returns the readable locations, those in stores with a greater weight first, else in the record's order.
func (s *Stores) ByWeight(m image.Image) []image.Location {
	list := append([]image.Location{}, m.Locations...)
	list = slices.DeleteFunc(list, func(l image.Location) bool { return !IsReadable(l) })
	slices.SortStableFunc(list, func(a, b image.Location) int { return cmp.Compare(s.weight(b), s.weight(a)) })
	return list
}

// In returns the readable locations of an image in one store.
func (s *Stores) In(m image.Image, store string) (list []image.Location) {
	for _, l := range m.Locations {
		if st := s.Of(l); st != nil && st.ID == store && IsReadable(l) {
			list = append(list, l)
		}
	}
	return list
}

// IsReadable reports whether the record allows reads from a location, which a Glance may be deleting.
func IsReadable(l image.Location) bool { return l.Status == "" || l.Status == string(image.Active) }

func (s *Stores) weight(l image.Location) int {
	if st := s.Of(l); st != nil {
		return st.Weight
	}
	return 0
}

// uploadToken is the end of an object's name, except after the first upload of an image.
var uploadToken = regexp.MustCompile(`^[0-9a-f]{32}$`)

// Locator returns the place of an image's data in its store. The store uses its current credentials for the objects
// that it has written for the image, and for URLs from which a Glance has removed the credentials. Users can add
// neither, so no location opens an object of another image.
func Locator(imageID string, l image.Location) backends.Locator {
	at := backends.NewLocator(l.URL.Reveal())
	if IsWrittenFor(imageID, l) {
		return at.AsOwn()
	}
	if image.LacksCredentials(l.URL) {
		return at.AsBorrowed()
	}
	return at
}

// IsWrittenFor reports whether a store has written the object for this image. The names of such objects
// begin with the id of the image, in Glance and in Glimpse.
func IsWrittenFor(imageID string, l image.Location) bool {
	rest, ok := strings.CutPrefix(ObjectKey(l.URL), imageID)
	//mutate:true TestStoreOwnsOnlyObjectsNamedAfterImage
	return ok && imageID != "" && (rest == "" || rest[0] == '-' && uploadToken.MatchString(rest[1:]))
}

// ObjectKey returns the key of the object at a URL.
func ObjectKey(url secret.Text) string {
	return backends.KeyOfObject(image.ParseObject(url).Key)
}

// IsReplaceable reports whether this node may replace the object of a location: the store itself has written it for
// the image, and still takes images. All else may belong to somebody else.
func (s *Stores) IsReplaceable(m image.Image, l image.Location) bool {
	st := s.Of(l)
	if st == nil || st.ReadOnly || st.Backend.Caps().ReadOnly {
		return false
	}
	//mutate:true proxy/services/auditing.TestForeignDataIsOnlyMarked
	return IsWrittenFor(m.ID, l) && (st.Owns == nil || st.Owns(backends.NewLocator(l.URL.Reveal())))
}
