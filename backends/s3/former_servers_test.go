//go:build servers

package s3

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestFormerBucketOpensOnceItIsNamed(t *testing.T) {
	server := testenv.NewVersitygw(t)
	c := config(server.URL, server.Access, server.Secret)
	c.LocationCredentials = false
	at := backendtest.PutObject(t, openStore(t, c), testkit.ID(t), backendtest.MakeData(9), 9)
	former := c.Bucket
	c.Bucket = "next"
	s := openStore(t, c)
	_, err := s.Stat(t.Context(), at)
	if missing, _ := s.NamePlace(t.Context(), at); missing != former || !errors.Is(err, backends.ErrUnnamedPlace) {
		t.Fatal(missing, err)
	}
	c.FormerBuckets = []string{former}
	s = openStore(t, c)
	for _, other := range []backends.Locator{at.AsBorrowed(), backends.NewLocator(at.Reveal())} {
		if _, err := s.Stat(t.Context(), other); err == nil || !c.Owns()(other) {
			t.Error("the object is open to another image")
		}
	}
	testkit.Must(t, s.Delete(t.Context(), at))
	if _, err := s.Stat(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
}
