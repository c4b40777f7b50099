package image

import (
	"testing"

	"glimpse/registry/base/secret"
)

func TestObjectsAreComparedByWhatTheyName(t *testing.T) {
	const id = "6f1d0c1e-1d2b-4c5d-8e9f-a0b1c2d3e4f5"
	for _, c := range []struct {
		a, b   string
		stores string // ids of both stores, one letter each; "": the metadata has none
		same   bool
	}{
		// Glance replaces and removes the credentials in S3 URLs.
		{"s3://AK:old/se+cret@s3.example.org/images/" + id, "s3+https://s3.example.org:443/images/" + id, "xy", true},
		{"s3://AK:SK@S3.example.org/images/" + id, "s3://s3.example.org/images2/" + id, "xx", false},
		{"s3://AK:SK@s3.example.org/images/" + id, "s3://s3.example.org/images/" + id + "-1", "xx", false},
		{"s3://h:7480/images/" + id, "s3://h:7481/images/" + id, "xy", false},
		{"s3://former.example.org/images/" + id, "s3://s3.example.org/images/" + id, "xx", true},
		{"s3://former.example.org/images/" + id, "s3://s3.example.org/images/" + id, "x", true},
		{"s3://former.example.org/images/" + id, "s3://s3.example.org/images/" + id, "", true},
		{"s3://h//images/" + id, "s3://h/images/" + id, "xy", true},
		{"s3://h/a/b/images/" + id, "s3://AK:SK@h/a/b/images/" + id, "xy", true},

		{"swift+https://service%3Aglance:k%2F@keystone:5000/v3/images/" + id, "swift+http://service:other:key@Keystone/v2.0/images/" + id, "xy", true},
		{"swift+https://service%3Aglance:k@keystone/v3/images/" + id, "swift+config://ref1/images/" + id, "xy", true},
		{"swift+https://service%3Aglance:k@keystone/v3/images/" + id, "swift+https://p%3Aglance:k@keystone/v3/images/" + id, "xy", false},
		{"swift+https://service%3Aglance:k@keystone/v3/images/" + id, "swift+https://p%3Aglance:k@keystone/v3/images/" + id, "xx", true},
		{"swift+config://ref1/images/" + id, "swift+config://ref1/others/" + id, "xx", false},
		{"swift+https://service%3Aglance:k/y@keystone/v3/images/" + id, "swift+https://service%3Aglance:k@keystone/v3/images/" + id, "xy", true},
		{"swift+https://host/v1/AUTH_x/images_" + id + "/" + id, "swift+https://host:443/v1/AUTH_x/images_" + id + "/" + id, "xx", true},

		{"rbd://" + id, "rbd://f-1/images/" + id + "/snap", "xy", true},
		{"rbd://f-1/images/" + id + "/snap", "rbd://F-1/im%61ges/%36" + id[1:] + "/%73nap", "xy", true},
		{"rbd://f-1/images/" + id + "/snap", "rbd://f-1/images/" + id + "/other", "xx", true},
		{"rbd://f-1/images/" + id + "/snap", "rbd://f-1/volumes/" + id + "/snap", "xx", false},
		{"rbd://f-1/images/" + id + "/snap", "rbd://f-2/images/" + id + "/snap", "xy", false},
		{"rbd://f-1/images/" + id + "/snap", "rbd://f-2/images/" + id + "/snap", "xx", true},

		{"file:///srv/fs/" + id, "filesystem:///srv/fs/" + id, "xy", true},
		{"file:///srv/fs/" + id, "file://localhost/srv//x/../fs/%36" + id[1:], "xx", true},
		{"file:///srv/fs/" + id, "file:///srv/fs2/" + id, "xx", false},

		{"http://h/x?a", "http://h/x?b", "xx", false},
		{"HTTP://h/x", "http://h/x", "xx", true},
		{"s3://h/images/" + id, "swift+config://h/images/" + id, "xx", false},
		{"cinder://x/" + id, "rbd://" + id, "", false},
		{"", "file:///", "", false},
	} {
		at := func(url string, n int) Location {
			l := Location{URL: secret.Text(url)}
			if n < len(c.stores) {
				l.Metadata = map[string]string{StoreKey: c.stores[n : n+1]}
			}
			return l
		}
		if got := at(c.a, 0).MayShareObject(at(c.b, 1)); got != c.same {
			t.Errorf("%s and %s in the stores %q: %v", c.a, c.b, c.stores, got)
		}
		if got := at(c.b, 1).MayShareObject(at(c.a, 0)); got != c.same {
			t.Errorf("%s and %s in the stores %q: %v", c.b, c.a, c.stores, got)
		}
	}
}

func FuzzObject(f *testing.F) {
	f.Add("swift+https://p%3Au:k%2F@h:5000/v3/c/o", "swift+config://ref/c/o")
	f.Add("s3://a:b/c@h:80/f/b/k", "file://localhost/a/../b%2f")
	f.Add("rbd://f/p/i/snap", "rbd://i")
	f.Fuzz(func(t *testing.T, a, b string) {
		la, lb := Location{URL: secret.Text(a)}, Location{URL: secret.Text(b)}
		if la.MayShareObject(lb) != lb.MayShareObject(la) || !la.MayShareObject(la) {
			t.Errorf("%q and %q: the order matters", a, b)
		}
	})
}
