package operations

import (
	"context"
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
)

// clonedStore gives one answer to all questions about its objects.
type clonedStore struct {
	*mem.Store
	used bool
	err  error
}

func (clonedStore) Caps() backends.Caps { return backends.Caps{InUse: true} }

func (s clonedStore) InUse(context.Context, backends.Locator) (bool, error) { return s.used, s.err }

func (s clonedStore) Stat(context.Context, backends.Locator) (backends.Info, error) {
	return backends.Info{}, errors.Join(s.err, backends.ErrNotFound)
}

func TestCopyIsUnusedOnlyIfItsStoreSaysSo(t *testing.T) {
	b := newBench(t, nil)
	m := b.filled([]byte("data"))
	if b.Deleter.CheckUnused(t.Context(), m, "unknown") == nil {
		t.Error("an unknown store has answered")
	}
	for i, store := range []clonedStore{{}, {err: backends.ErrNotFound}, {used: true}, {err: backends.ErrUnavailable}, {err: errors.New("denied")}} {
		store.Store = b.store
		b.stores.ByID("main").Backend = store
		if err := b.Deleter.CheckUnused(t.Context(), m, "main"); (err == nil) != (i < 2) {
			t.Errorf("%+v: %v", store, err)
		}
		answers := b.Uploader.Answers(t.Context(), "main")
		if answers == errors.Is(store.err, backends.ErrUnavailable) {
			t.Errorf("%+v: the store answers: %v", store, answers)
		}
	}
}
