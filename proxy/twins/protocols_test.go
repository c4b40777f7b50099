package twins

import (
	"testing"

	"glimpse/backends"
	"glimpse/registry/image"
)

func TestOneBucketWithTwoProtocolsHasOneObject(t *testing.T) {
	for name, test := range map[string]struct {
		container     string
		change        func(*cloud)
		isSame, fails bool
	}{
		"one bucket":     {"images", func(c *cloud) { c.twin.tests = c.old.tests }, true, false},
		"two servers":    {"images", func(*cloud) {}, false, false},
		"lost object":    {"images", func(c *cloud) { c.old.err = backends.ErrNotFound }, false, false},
		"pool of Ceph":   {"images", func(c *cloud) { c.twin.id.ID, c.twin.tests = "1", c.old.tests }, false, false},
		"silent server":  {"images", func(c *cloud) { c.old.err = backends.ErrUnavailable }, false, true},
		"no test object": {"images", func(c *cloud) { c.old.readOnly, c.twin.readOnly = true, true }, false, true},
		"other name":     {"glance", func(c *cloud) { c.old.err = backends.ErrUnavailable }, false, false},
	} {
		c := newCloud(t, imageID)
		test.change(c)
		c.openStores()
		swift := image.LocationIn("twin", image.Secret("swift://a:b@twin/"+test.container+"/"+imageID))
		isSame, err := c.guard.IsOneObject(t.Context(), imageID, c.location("old"), swift)
		if isSame != test.isSame || (err != nil) != test.fails {
			t.Errorf("%s: %t, %v", name, isSame, err)
		}
	}
}
