package storage

import (
	"testing"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
)

// Without the traits, a copy to another zone would not get Glance's name, and Nova could not add a snapshot there.
func TestStoresHaveTraitsOfTheirTypes(t *testing.T) {
	s := announceSite(t, openSitesDatabase(t), "az1", map[string]config.Store{"az1": zonedBucket("az1", 0)})
	if got := s.All()[0].Traits; got != open.Traits("s3") {
		t.Errorf("a configured store has %+v", got)
	}
	type interfaces struct{ publisher, direct bool }
	for kind, want := range map[string]interfaces{
		"file": {publisher: true}, "swift": {publisher: true}, "rbd": {publisher: true, direct: true}, "s3": {}, "later": {},
	} {
		st := s.recordedStore(describedRecord{registry.StoreRecord{Store: "az2", Zone: "az2"}, storeDescription{Type: kind}})
		var got interfaces
		_, got.publisher = backends.As[backends.Publisher](st.Backend)
		_, got.direct = backends.As[backends.DirectStore](st.Backend)
		if got != want {
			t.Errorf("a recorded store of the type %s has %+v, want %+v", kind, got, want)
		}
	}
}
