package farstore

import (
	"testing"

	"glimpse/backends"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestPlaceGetsOnlyCredentialsOfItsBucket(t *testing.T) {
	const exact, neighbour = "s3://own:key@host/bucket/x", "s3://near:key@host/bucket/y"
	p := place{URL: []byte(image.WithoutCredentials(exact).Reveal()), Own: true, Stripped: true}
	for name, c := range map[string]struct {
		known []secret.Text
		want  string // "": an error
	}{
		"same object":    {[]secret.Text{neighbour, exact, neighbour}, exact},
		"same bucket":    {[]secret.Text{neighbour}, "s3://near:key@host/bucket/x"},
		"other bucket":   {[]secret.Text{"s3://own:key@host/other/x"}, ""},
		"other host":     {[]secret.Text{"s3://own:key@other/bucket/x"}, ""},
		"no credentials": {[]secret.Text{secret.Text(p.URL)}, ""},
	} {
		if at, err := p.locator(c.known...); at.Reveal() != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: %q, %v", name, at.Reveal(), err)
		}
	}
}

func TestWebLocationTravelsOnlyWithoutSecrets(t *testing.T) {
	for url, travels := range map[string]bool{
		"https://host/x": true, "file:///images/a@b#c": true, "https://host/x?key": false, "https://host/x#key": false,
	} {
		if p, err := toPlace(backends.NewLocator(url)); (err == nil) != travels || (len(p.URL) > 0) != travels || p.Own {
			t.Errorf("%s: %+v, %v", url, p, err)
		}
	}
}
