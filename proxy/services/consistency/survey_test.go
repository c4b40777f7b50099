package consistency

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Without a store, nothing says which part of a URL is a secret.
func TestSurveyNamesNoPlaceOfURLWithSecret(t *testing.T) {
	h := newHarness(t)
	for _, place := range []string{
		"https://example.test/sesame1/", "https://example.test/sesame2/", "s3://user:key@example.test/sesame/",
		"file:///former/",
	} {
		id, _, complete := h.upload("")
		complete()
		h.update(id, func(m *image.Image) {
			m.Locations = []image.Location{{URL: secret.Text(place + id), Status: "active"}}
		})
	}
	got, err := Survey{Registry: h.db.Inventory, Stores: h.Stores}.Run(t.Context())
	testkit.Must(t, err)
	if len(got.Closed) != 3 {
		t.Errorf("%d places, want one for each scheme", len(got.Closed))
	}
	for _, p := range got.Closed {
		text := p.name + p.Cause() + p.Remedy
		if strings.Contains(text, "sesame") || (p.name != "") != (p.scheme == "file") {
			t.Errorf("%s: %s", p.scheme, text)
		}
	}
}
