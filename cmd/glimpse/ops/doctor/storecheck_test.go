package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
)

// limitedStore lacks the rights for which it has an error.
type limitedStore struct {
	*mem.Store
	pending, list, cancel error
}

func (s limitedStore) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	return errors.Join(s.pending, s.Store.Pending(ctx, fn))
}

func (s limitedStore) List(context.Context, func(string, backends.Locator) error) error {
	return s.list
}

func (s limitedStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return limitedWriter{w, s.cancel}, err
}

type limitedWriter struct {
	backends.Writer
	cancel error
}

func (w limitedWriter) Cancel() error { return errors.Join(w.cancel, w.Writer.Cancel()) }

func TestStoreCheckNamesMissingRights(t *testing.T) {
	denied := errors.New("a right is missing")
	for name, c := range map[string]struct {
		store       limitedStore
		unfinished  string
		warns, ends bool
	}{
		"all rights":         {unfinished: "1"},
		"no list of uploads": {store: limitedStore{pending: fmt.Errorf("%w: %w", errors.ErrUnsupported, denied)}, unfinished: "unknown", warns: true},
		"no list of objects": {store: limitedStore{list: denied}, unfinished: "1", warns: true},
		"no abort":           {store: limitedStore{cancel: denied}, unfinished: "1", ends: true},
		"no access":          {store: limitedStore{pending: denied}, unfinished: "unknown", ends: true},
	} {
		c.store.Store = mem.New("m")
		other, err := c.store.Store.Create(t.Context(), "other", 2)
		testkit.Must(t, err)
		_, err = other.Write([]byte{1})
		testkit.Must(t, err)
		r, err := CheckStore(t.Context(), origin.Store{Backend: c.store}, nil)
		warns := strings.Contains(strings.Join(r.Warnings, ""), denied.Error())
		if r.Unfinished != c.unfinished || warns != c.warns || errors.Is(err, denied) != c.ends || err != nil && !c.ends {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
	}
}

func TestStoreCheckReportsWrongSizes(t *testing.T) {
	s := mem.New("m")
	w, err := s.Create(t.Context(), "probe", 0)
	if err != nil {
		t.Fatal(err)
	}
	at, err := w.Commit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := readBack(t.Context(), s, at, make([]byte, probeSize)); err == nil || !strings.Contains(err.Error(), "the size is 0 bytes") {
		t.Error(err)
	}
}
