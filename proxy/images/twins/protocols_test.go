package twins

import (
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// The store old has the type s3, and the store twin the type swift.
func TestOneBucketWithTwoProtocolsHasOneObject(t *testing.T) {
	oneBucket := func(c *cloud) { c.twin.tests = c.old.tests }
	noWrites := func(c *cloud) { c.old.readOnly, c.twin.readOnly = true, true }
	for name, test := range map[string]struct {
		container string
		change    func(*cloud)
		want      string
	}{
		"one bucket":     {"images", oneBucket, "end"},
		"two servers":    {"images", func(*cloud) {}, "delete"},
		"silent server":  {"images", func(c *cloud) { c.twin.err = backends.ErrUnavailable }, "doubt"},
		"no test object": {"images", noWrites, "doubt"},
		"other name":     {"glance", noWrites, "delete"},
	} {
		for _, user := range []string{imageID, "22222222-2222-3333-4444-555555555555"} {
			t.Run(name+"/"+user[:1], func(t *testing.T) {
				c := newCloud(t, imageID)
				test.change(c)
				swift := image.LocationIn("twin", secret.Text("swift://a:b@twin/"+test.container+"/"+imageID))
				swift.Status = string(image.Active)
				if user != imageID { // another image uses the object of a deleted one
					_, err := c.db.Update(t.Context(), imageID, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
					testkit.Must(t, err)
					c.addImage(user)
				}
				_, err := c.db.Update(t.Context(), user, func(m *image.Image) error {
					m.Locations = append(m.Locations, swift)
					return nil
				})
				testkit.Must(t, err)
				c.expect(test.want)
			})
		}
	}
}

func TestOnlyBucketsOfS3AndSwiftAreTwinsOfAnotherType(t *testing.T) {
	swift := image.Location{URL: "swift+config://ref/images/key"}
	for url, want := range map[secret.Text]bool{
		"s3://host/images/key": true, "s3://host/tenant:images/key": true, "s3://host/images/other": false,
		"s3://host/other/key": false, "rbd://fsid/images/key/snap": false, "file:///images/key": false,
	} {
		if l := (image.Location{URL: url}); l.IsTwin(swift) != want || swift.IsTwin(l) != want {
			t.Errorf("%s: want %t", url.Reveal(), want)
		}
	}
}
