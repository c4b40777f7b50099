package backends_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
)

// unknownWrapper is a decorator that knows nothing about retries. It does not even have Unwrap.
type unknownWrapper struct{ backends.Store }

// failingStore counts its calls. All fail with err, except an Open with a validator, whose Read fails.
type failingStore struct {
	backends.Store
	err   error
	calls int
}

func (s *failingStore) Open(_ context.Context, _ backends.Locator, v string, _, _ int64) (io.ReadCloser, error) {
	s.calls++
	if v != "" {
		return io.NopCloser(broken{}), nil
	}
	return nil, s.err
}

func (s *failingStore) Stat(context.Context, backends.Locator) (backends.Info, error) {
	s.calls++
	return backends.Info{}, s.err
}

func (s *failingStore) Delete(context.Context, backends.Locator) error {
	s.calls++
	return s.err
}

func TestWithoutRetriesPassesUnknownWrapper(t *testing.T) {
	var at backends.Locator
	read := func(ctx context.Context, s backends.Store, validator string) error {
		r, err := s.Open(ctx, at, validator, 0, 1)
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.ReadAll(r)
		return err
	}
	for name, call := range map[string]func(context.Context, backends.Store) error{
		"open":   func(ctx context.Context, s backends.Store) error { return read(ctx, s, "") },
		"read":   func(ctx context.Context, s backends.Store) error { return read(ctx, s, "v") },
		"stat":   func(ctx context.Context, s backends.Store) error { _, err := s.Stat(ctx, at); return err },
		"delete": func(ctx context.Context, s backends.Store) error { return s.Delete(ctx, at) },
	} {
		for _, fault := range []error{backends.ErrUnavailable, backends.ErrSlowDown} {
			synctest.Test(t, func(t *testing.T) {
				f := &failingStore{Store: mem.New("m"), err: fault}
				s := unknownWrapper{backends.Retry(f, backends.Retries{Max: 3})}
				err := call(t.Context(), backends.WithoutRetries(s))
				if err == nil || f.calls != 1 {
					t.Errorf("%s without retries: %d calls, %v", name, f.calls, err)
				}
				f.calls = 0
				err = call(t.Context(), s)
				if err == nil || f.calls < 4 {
					t.Errorf("%s with retries: %d calls, %v", name, f.calls, err)
				}
			})
		}
	}
}

func TestWithoutRetriesKeepsAbilitiesOfDriver(t *testing.T) {
	s := backends.WithoutRetries(backends.Retry(mem.New("m"), backends.Retries{}))
	backendtest.PutObject(t, s, "k", []byte("data"), -1)
	if _, ok := backends.As[backends.Lister](s); !ok {
		t.Error("the store can't list its objects")
	}
}
