package origin

import (
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestLocationFindsItsStoreAfterChanges(t *testing.T) {
	has := func(text string) func(backends.Locator) bool {
		return func(at backends.Locator) bool { return strings.Contains(at.Reveal(), text) }
	}
	ceph := func(id, pool string, fsid *string) Store {
		st := Store{ID: id, Owns: has(pool), FSID: new(atomic.Pointer[string])}
		st.FSID.Store(fsid)
		return st
	}
	s, err := NewStores([]Store{
		{ID: "heir", Owns: has("/old"), Former: has("/old")},
		{ID: "archive", Owns: has("/old2/")},
		{ID: "east", Zone: "east", Owns: has("/site/")},
		{ID: "west", Zone: "west", Owns: has("/site/")},
		{ID: "web", Schemes: []string{"http"}, Traits: backends.Traits{Anonymous: true}},
		ceph("down", "/images/", nil), ceph("a", "/images/", new("1")), ceph("b", "/images/", new("2")),
		ceph("ssd", "/ssd/", new("1")),
	}, "", false)
	testkit.Must(t, err)
	for _, c := range [][3]string{
		{"gone", "file:///old1/x", "heir"},
		{"gone", "file:///old2/x", "archive"},
		{"heir", "file:///old2/x", "heir"},
		{"gone", "file:///other/x", ""},
		{"gone", "file:///site/x", ""},
		{"gone", "http://127.0.0.1/x", "web"},
		{"", "rbd://2/images/x/snap", "b"},
		{"a", "rbd://2/images/x/snap", "b"},
		{"a", "rbd://3/images/x/snap", "a"},
		{"down", "rbd://2/images/x/snap", "down"},
		{"gone", "rbd://3/ssd/x/snap", ""},
		{"", "rbd://3/ssd/x/snap", "ssd"},
	} {
		if got := s.Of(image.LocationIn(c[0], secret.Text(c[1]))); got != s.ByID(c[2]) {
			t.Errorf("%q: %+v", c, got)
		}
	}
}
