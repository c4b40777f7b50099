//go:build servers

package swift

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestFormerContainerOpensOnceItIsNamed(t *testing.T) {
	c := config(v1(testenv.Swift(t)))
	c.HideCredentials, c.Seed = true, 2
	at := backendtest.PutObject(t, openStoreWithContainer(t, c), testkit.ID(t), backendtest.MakeData(2*part), 2*part)
	former := c.Container
	c.Container, c.Seed = former+"-next", 0
	s := openStoreWithContainer(t, c)
	_, err := s.Stat(t.Context(), at)
	if missing, _ := s.NamePlace(t.Context(), at); missing != former || !errors.Is(err, backends.ErrUnnamedPlace) {
		t.Fatal(missing, err)
	}
	c.Former = []string{former}
	s = openStoreWithContainer(t, c)
	for _, other := range []backends.Locator{at.AsBorrowed(), backends.NewLocator(at.Reveal())} {
		if _, err := s.Stat(t.Context(), other); err == nil || !c.Owns(other) {
			t.Error("the object is open to another image")
		}
	}
	testkit.Must(t, s.Delete(t.Context(), at))
	if _, err := s.Stat(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
}

func TestFormerContainerOfATenantOpensOnceItIsNamed(t *testing.T) {
	c, id, data := config(v1(testenv.Swift(t))), testkit.ID(t), backendtest.MakeData(2*part)
	c.MultiTenant = true
	at := backendtest.PutObject(t, openStoreWithContainer(t, c), id, data, 2*part)
	former := c.Container
	c.Container += "-next"
	s := openStoreWithContainer(t, c)
	err := s.Delete(t.Context(), at)
	if missing, _ := s.NamePlace(t.Context(), at); missing != former || !errors.Is(err, backends.ErrUnnamedPlace) {
		t.Fatal(missing, err)
	}
	c.Former = []string{former}
	s = openStoreWithContainer(t, c)
	checkReadable(t, s, at, data)
	if _, err := s.Stat(t.Context(), at.AsBorrowed()); err == nil {
		t.Error("the object is open to another image")
	}
	testkit.Must(t, s.Delete(t.Context(), at))
	if _, err := s.Stat(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
}
