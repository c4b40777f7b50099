package image

import (
	"testing"

	"glimpse/registry/base/secret"
)

// The digests are stored in databases.
func TestIdentityStaysTheSame(t *testing.T) {
	for url, want := range map[secret.Text]string{
		"s3://AK:se/cret@s3.example.org/images/x":     "b9f02e008179619deb30b7b0124bfd59",
		"s3+https://s3.example.org/images/x":          "b9f02e008179619deb30b7b0124bfd59",
		"swift+https://u:k@keystone:5000/v3/images/x": "3bf2fcd07d15206489129bca12909b69",
		"file:///srv/images/x":                        "d21d98275249446a877bc344a4aa0ec9",
		"not a URL":                                   "",
	} {
		if got := (Location{URL: url}).Identity("ID"); got != want {
			t.Errorf("%s: %s", url.Reveal(), got)
		}
	}
	if (Location{URL: "file:///x"}).Identity("a") == (Location{URL: "file:///x"}).Identity("b") {
		t.Error("two images have the same identity")
	}
}
