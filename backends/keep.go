package backends

import (
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	"glimpse/registry/base/secret"
)

// ErrKept is the error of a store from KeepData for every call that would remove or replace data.
var ErrKept = errors.New("this node is a trial, and removes or replaces no stored data")

// KeepData returns a store that reads and adds objects, but never removes or replaces one. Only a Writer can cancel its own
// unfinished data.
//
// The store embeds nothing, and As hides every interface that is not known to be harmless. So a method that is added to Store,
// to a Writer or to a driver stays out of reach until somebody allows it here.
func KeepData(s Store) Store {
	if t, ok := AsTenantStore(s); ok {
		return keepingTenantStore{keepingStore{s}, t}
	}
	return keepingStore{s}
}

// KeepsData reports whether s is, or decorates, a store from KeepData.
func KeepsData(s Store) bool {
	_, ok := As[keeper](s)
	return ok
}

// harmlessMethods are the methods of drivers that change no stored data.
var harmlessMethods = []string{
	"List", "InUse", "DirectLocation", "CountUnusable", "DescribeFault", "SetKeys", "SetAccounts", "Reconnect", "Space",
	"NamePlace", "Links", "ShareAccountWith", "IsLocal", "CountParents", "prepareKeys", "prepareAccounts",
	"prepareKeyring",
}

type keeper interface {
	// unwrapFor returns the inner store for a search for this type, or nil.
	unwrapFor(reflect.Type) Store
}

type keepingStore struct{ inner Store }

func (s keepingStore) unwrapFor(t reflect.Type) Store {
	if t.Kind() != reflect.Interface || t.NumMethod() == 0 {
		return nil
	}
	for method := range t.Methods() {
		//mutate:false TestKeptDataIsOutOfReach
		if !slices.Contains(harmlessMethods, method.Name) {
			return nil
		}
	}
	return s.inner
}

func (s keepingStore) Caps() Caps                          { return s.inner.Caps() }
func (s keepingStore) Close() error                        { return s.inner.Close() }
func (keepingStore) Delete(context.Context, Locator) error { return ErrKept }
func (keepingStore) Abort(context.Context, Locator) error  { return ErrKept }

func (s keepingStore) Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error) {
	return s.inner.Open(ctx, at, validator, off, n)
}

func (s keepingStore) Stat(ctx context.Context, at Locator) (Info, error) {
	return s.inner.Stat(ctx, at)
}

func (s keepingStore) Pending(ctx context.Context, fn func(Locator, time.Time) error) error {
	return s.inner.Pending(ctx, fn)
}

func (s keepingStore) Create(ctx context.Context, key string, size int64) (Writer, error) {
	return createNew(key, func() (Writer, error) { return s.inner.Create(ctx, key, size) })
}

// createNew accepts only keys with a random token. Some servers can't refuse to replace an object, and the original may
// need a name such as the id of an image later.
func createNew(key string, create func() (Writer, error)) (Writer, error) {
	if _, token, _ := ParseImageKey(key); token == "" {
		return nil, errors.Join(ErrExists, ErrKept)
	}
	w, err := create()
	if err != nil {
		return nil, err
	}
	// Other methods of the writer stay hidden, such as those that give the object another name.
	switch w := w.(type) {
	case PartWriter:
		return struct{ PartWriter }{w}, nil
	case SparseWriter:
		return struct{ SparseWriter }{w}, nil
	}
	return struct{ Writer }{w}, nil
}

type keepingTenantStore struct {
	keepingStore
	tenants TenantStore
}

func (s keepingTenantStore) CreateAsUser(
	ctx context.Context, token secret.Text, key string, size int64,
) (Writer, error) {
	return createNew(key, func() (Writer, error) { return s.tenants.CreateAsUser(ctx, token, key, size) })
}

// SetReaders leaves the rights as the original has set them.
func (keepingTenantStore) SetReaders(context.Context, Locator, bool, []string) error { return nil }
