package sqlstore

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// testUncheckedLocations needs a registry without other images with a hash.
func testUncheckedLocations(t *testing.T, r testRegistry) {
	add := func(url secret.Text, visibility image.Visibility) (string, int64) {
		id, location := createLocation(t, r, url)
		_, err := r.Update(t.Context(), id, func(m *image.Image) error {
			m.Status, m.Visibility, m.Checksum = image.Active, visibility, new("0123456789abcdef0123456789abcdef")
			return nil
		})
		testkit.Must(t, err)
		return id, location
	}
	_, private := add("file:///u1", image.Private)
	_, public := add("file:///u2", image.Public)
	_, hashed := add("file:///u3", image.Public)
	c := registry.VerifiedContent{LocationID: hashed, Algo: "sha512", Hash: "ab", Size: 1, Key: "c:sha512:ab:1"}
	testkit.Must(t, r.SaveContent(t.Context(), c, nil))
	testkit.Must(t, r.ScheduleAudits(t.Context(), time.Hour))
	damaged, marked := add("file:///u4", image.Public) // it has no audit yet
	testkit.Must(t, r.ReplacePin(t.Context(), registry.Pin{LocationID: marked, Size: 1, Corrupt: true}))

	all, err := r.UncheckedLocations(t.Context(), 10)
	if err != nil || len(all) != 2 || all[0].LocationID != public || all[1].LocationID != private {
		t.Errorf("%v, want %d and %d: %v", all, public, private, err)
	}
	if n, err := r.CountUnchecked(t.Context()); n != 2 || err != nil {
		t.Errorf("%d images: %v", n, err)
	}
	if all, err := r.DamagedLocations(t.Context(), 10); err != nil || len(all) != 1 || all[0].ImageID != damaged {
		t.Errorf("damaged: %v, %v", all, err)
	}
	for _, user := range []string{"nova", "admin"} {
		testkit.Must(t, r.HoldImage(t.Context(), damaged, registry.HoldName("hv1", user), false))
	}
	if hosts, err := r.HoldingHosts(t.Context(), damaged); err != nil || !slices.Equal(hosts, []string{"hv1"}) {
		t.Errorf("hosts: %v, %v", hosts, err)
	}
}
