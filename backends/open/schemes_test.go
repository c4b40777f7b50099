package open

import (
	"strings"
	"testing"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// The test also fails for a new type of store if the package image can't read its URLs.
func TestImageRecordsKnowTheURLsOfEachType(t *testing.T) {
	for name, k := range storeTypes {
		for _, scheme := range k.schemes {
			url := func(scheme string) secret.Text { return secret.Text(scheme + "://user:hush@server/container/key") }
			a, b := image.Location{URL: url(k.schemes[0])}, image.Location{URL: url(scheme)}
			if name != "http" && !a.MayShareObject(b) { // nobody deletes http objects
				t.Errorf("type %s: the schemes %s and %s can name the same object. Add them to ParseObject in registry/image/object.go, or data in use may be deleted", name, k.schemes[0], scheme)
			}
			if k.credentials && strings.Contains(image.WithoutCredentials(url(scheme)).Reveal(), "hush") {
				t.Errorf("type %s: users see the credentials in its URLs. Add %s to WithoutCredentials in registry/image/object.go", name, scheme)
			}
		}
	}
}
