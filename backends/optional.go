package backends

import (
	"context"
	"errors"
	"reflect"
	"regexp"

	"glimpse/registry/base/secret"
)

// Lister is an additional interface of stores that can list their complete objects.
type Lister interface {
	// List calls fn for each complete object with an image key, in any order, until fn fails. It omits objects of
	// other programs, and unfinished uploads with their parts. A key can repeat if objects change meanwhile.
	List(ctx context.Context, fn func(key string, at Locator) error) error
}

// List calls the Lister below the decorators of s, or returns errors.ErrUnsupported.
func List(ctx context.Context, s Store, fn func(key string, at Locator) error) error {
	l, ok := As[Lister](s)
	if !ok {
		return errors.ErrUnsupported
	}
	return l.List(ctx, fn)
}

var imageKey = regexp.MustCompile(`^([0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})(?:[-.]([0-9a-f]{32}))?$`)

// ParseImageKey parses the key of an image's data: its id, and from Glimpse a dash (in Swift's names a dot) and a
// token.
func ParseImageKey(key string) (imageID, token string, ok bool) {
	if m := imageKey.FindStringSubmatch(key); m != nil {
		return m[1], m[2], true
	}
	return "", "", false
}

// KeyOfObject returns the key for which a driver has created the object with this name.
func KeyOfObject(name string) string {
	if id, token, ok := ParseImageKey(name); ok && token != "" {
		return id + "-" + token
	}
	return name
}

// InUseChecker is an additional interface of stores with the ability InUse.
type InUseChecker interface {
	// InUse reports whether Delete would return ErrInUse now.
	InUse(ctx context.Context, at Locator) (bool, error)
}

// InUse calls the InUseChecker below the decorators of s. Without one, no object is in use.
func InUse(ctx context.Context, s Store, at Locator) (bool, error) {
	if !s.Caps().InUse {
		return false, nil
	}
	u, ok := As[InUseChecker](s)
	if !ok {
		return false, errors.ErrUnsupported
	}
	return u.InUse(ctx, at)
}

// TenantStore is a store that writes images to the accounts of their users.
type TenantStore interface {
	// CreateAsUser is Create in the account and with the rights of the token's user. If the token expires during the
	// upload, the store continues with its own credentials.
	CreateAsUser(ctx context.Context, token secret.Text, key string, size int64) (Writer, error)
	// SetReaders sets the projects that may read an object from the store, besides its owner.
	SetReaders(ctx context.Context, at Locator, everybody bool, projects []string) error
}

// CreateAsUser calls the TenantStore below the decorators of s. For other stores it calls Create.
func CreateAsUser(ctx context.Context, s Store, token secret.Text, key string, size int64) (Writer, error) {
	if t, ok := As[TenantStore](s); ok && token != "" {
		return t.CreateAsUser(ctx, token, key, size)
	}
	return s.Create(ctx, key, size)
}

// AsTenantStore returns the TenantStore below the decorators of s, if there is one.
func AsTenantStore(s Store) (TenantStore, bool) { return As[TenantStore](s) }

// Decorator is a store that adds behaviour to another store. As also finds the abilities of that store.
type Decorator interface {
	Unwrap() Store
}

var _ = []Decorator{
	breakerStore{}, (*fallbackStore)(nil), limitedStore{}, observedStore{}, onceStore{}, retryingStore{},
}

// As returns the outermost store of type T among s and the stores that s decorates. Below KeepData, it finds only
// harmless interfaces. T has a name, and each store declares that it implements T: otherwise a renamed method would
// silently end an ability.
func As[T any](s Store) (T, bool) {
	for s != nil {
		if t, ok := s.(T); ok {
			return t, true
		}
		switch d := s.(type) {
		case keeper:
			s = d.unwrapFor(reflect.TypeFor[T]())
		case Decorator:
			s = d.Unwrap()
		default:
			s = nil
		}
	}
	var none T
	return none, false
}

// DirectStore is a store into which other services write images, as Nova does with snapshots on Ceph.
type DirectStore interface {
	// DirectLocation returns the location that such a service uses for an image.
	DirectLocation(ctx context.Context, imageID string) (Locator, error)
}

// AccountSharer is a store that logs in to Keystone with an account that all nodes use.
type AccountSharer interface {
	// ShareAccountWith sets the function that counts these nodes.
	ShareAccountWith(countNodes func() int)
}

// LocalChecker is a store that can be on the disks of this machine.
type LocalChecker interface {
	// IsLocal reports whether reads ask no server.
	IsLocal() bool
}

// LinkLister is a store whose objects can be symbolic links.
type LinkLister interface {
	// Links calls fn with the paths of each link and of its target.
	Links(ctx context.Context, fn func(from, to string)) error
}

// RemoteWriter is a Writer that sends its data to another node, which writes with its own access to the store.
type RemoteWriter interface {
	HasWorker()
}
