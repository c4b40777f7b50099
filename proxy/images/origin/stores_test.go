package origin

import (
	"testing"

	"glimpse/backends/file"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// A Glance compares the beginning of the URL with the folders of its stores, and names the wrong one.
func TestPathSelectsStore(t *testing.T) {
	s, err := NewStores([]Store{
		{ID: "one", Schemes: []string{"file"}, Owns: file.Owns("/srv/fs")}, {ID: "two", Schemes: []string{"file"}, Owns: file.Owns("/srv/fs2", "/srv/fs/below")},
	}, "one", false)
	testkit.Must(t, err)
	for url, want := range map[secret.Text]string{
		"file:///srv/fs/x": "one", "file:///srv/fs2/x": "two", "filesystem:///srv/fs2/x": "two", "file://localhost/srv//fs/../fs2/x": "two",
		"file:///srv/fs/below/x": "two", "file:///elsewhere/x": "",
	} {
		for _, named := range []string{"one", "two"} {
			st := s.Of(image.LocationIn(named, url))
			if expected := want; st == nil || expected != "" && st.ID != expected || expected == "" && st.ID != named {
				t.Errorf("%s, named %s: %+v", url.Reveal(), named, st)
			}
		}
	}
	s.SetRecorded([]*Store{{ID: "of another site", Zone: "far", Recorded: true, Owns: file.Owns("/srv/fs")}})
	if st := s.Of(image.LocationIn("of another site", "file:///srv/fs/x")); !st.Recorded {
		t.Errorf("the store of another site is taken for %s", st.ID)
	}
}
