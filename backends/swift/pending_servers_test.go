//go:build servers

package swift

import (
	"errors"
	"slices"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Pending must find the segments of a crashed upload in all containers. Abort must not
// remove other images.
func TestSegmentsOfCrashedUploadAreRemoved(t *testing.T) {
	srv := testenv.Swift(t)
	c := config(v1(srv))
	c.Seed = 1
	s := openStore(t, c)
	defer s.Close()
	data := backendtest.MakeData(2 * part)
	kept := backendtest.PutObject(t, s, "a", data, -1)
	w, err := s.Create(t.Context(), "a-b", -1)
	testkit.Must(t, err)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	lost := backendtest.PutObject(t, s, "b", data, -1) // the segments remain, as after an interrupted Delete
	p, _ := s.ownObject(t.Context(), "b")
	testkit.Must(t, s.removeObject(t.Context(), p, p.object))
	var found []backends.Locator
	err = s.Pending(t.Context(), func(at backends.Locator, when time.Time) error {
		if d := time.Since(when); d < -time.Minute || d > time.Hour {
			t.Errorf("last written %s ago", d)
		}
		found = append(found, at)
		return nil
	})
	if err != nil || !slices.Equal(found, []backends.Locator{w.Locator(), lost}) {
		t.Errorf("%d found, %v", len(found), err)
	}
	for _, at := range found {
		if err := s.Abort(t.Context(), at); err != nil {
			t.Error(err)
		}
	}
	if left := len(listNames(t, s, c.Container+"_a")) + len(listNames(t, s, c.Container+"_b")); left != 3 {
		t.Errorf("%d objects remain, want the image and its segments", left)
	}
	checkReadable(t, s, kept, data)
}

// A commit must not replace an object of a parallel upload. An Abort must not end uploads of
// keys with the same prefix.
func TestParallelUploadsDoNotInterfere(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *Store{
		"swift":   func(t *testing.T) *Store { t.Helper(); return openStoreWithContainer(t, config(v1(testenv.Swift(t)))) },
		"radosgw": func(t *testing.T) *Store { t.Helper(); return openStoreWithContainer(t, startGateway(t)) },
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			begin := func(key string, data []byte) backends.Writer {
				w, err := s.Create(t.Context(), key, -1)
				if err == nil {
					_, err = w.Write(data)
				}
				testkit.Must(t, err)
				return w
			}
			first, second := backendtest.MakeData(part+1), backendtest.MakeData(2*part+1)
			a, late, alike := begin("a", first), begin("a", second), begin("a-gb", second)
			at, err := a.Commit(t.Context())
			testkit.Must(t, err)
			if _, err := late.Commit(t.Context()); !errors.Is(err, backends.ErrExists) {
				t.Errorf("the second commit: %v", err)
			}
			if err := errors.Join(late.Cancel(), s.Abort(t.Context(), at)); err != nil {
				t.Error(err)
			}
			checkReadable(t, s, at, first)
			other, err := alike.Commit(t.Context())
			testkit.Must(t, err)
			checkReadable(t, s, other, second)
		})
	}
}
