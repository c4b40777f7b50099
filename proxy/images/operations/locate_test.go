package operations

import (
	"context"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/registry/image"
)

// A node reads the objects of its stores with its own credentials. So a user must not be able to add
// any of them: not even the object that is named by the id of the image, because its bytes may be what
// remains of another cloud's image with that id.
func TestUsersCanNotAddObjectsOfStores(t *testing.T) {
	b := newBench(t, func(c *settings) {
		c.Stores[0].Schemes, c.Stores[0].UserSchemes = []string{"mem"}, []string{"mem"}
		c.Stores[0].Credentials = true
		c.Stores[0].Owns = func(at backends.Locator) bool { return !strings.HasSuffix(at.Reveal(), "/elsewhere") }
	})
	m := b.queued(nil)
	for _, key := range []string{m.ID, "other", "elsewhere"} {
		b.store.Replace(key, []byte("bytes"))
	}
	for _, c := range []struct {
		key     string
		trusted bool
		want    image.Kind
	}{{m.ID, false, image.Invalid}, {m.ID, true, 0}, {"other", false, image.Invalid}, {"other", true, 0}, {"elsewhere", false, 0}} {
		b.checkAdded("mem://m/"+c.key, m, c.trusted, c.want)
	}
}

func (b *bench) checkAdded(url string, m image.Image, trusted bool, want image.Kind) {
	b.t.Helper()
	p, err := b.Locations.Locate(url, nil)
	if err == nil {
		_, err = b.Locations.DetermineSize(b.t.Context(), p, m, trusted)
	}
	if want == 0 && err != nil || want != 0 && image.KindOf(err) != want {
		b.t.Errorf("%s, trusted=%t: %v", url, trusted, err)
	}
}

// directStore is a store into which Nova writes snapshots.
type directStore struct{ *mem.Store }

func (directStore) DirectLocation(_ context.Context, id string) (backends.Locator, error) {
	return backends.NewLocator("mem://m/" + id), nil
}

// Nova adds the location of a snapshot with the token of the user. A user may therefore add this URL, but
// no other object, and no other form of the URL.
func TestUsersAddOnlySnapshotsOfNova(t *testing.T) {
	b := newBench(t, func(c *settings) {
		c.Stores[0].Schemes, c.Stores[0].UserSchemes = []string{"mem"}, []string{"mem"}
		c.Stores[0].Backend = directStore{c.Stores[0].Backend.(*mem.Store)}
	})
	m := b.queued(nil)
	for key, want := range map[string]image.Kind{m.ID: 0, "/" + m.ID: image.Invalid, "volume": image.Invalid, strings.ToUpper(m.ID): image.Invalid} {
		b.store.Replace(key, []byte("bytes"))
		b.checkAdded("mem://m/"+key, m, false, want)
	}
	b.checkAdded("mem://m/volume", m, true, 0)
}
