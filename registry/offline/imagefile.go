package offline

import (
	"slices"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// imageFile is the content of the file of an image.
type imageFile struct {
	registry.ImageFacts
	URLs  map[int64]string // by location, because the record hides them from JSON
	Stamp string           // "": the file lacks credentials, so the next start reads the image again
}

// newImageFile omits the locations that need their credentials. ok is false if no location in the stores remains.
func newImageFile(e *entry, stores []string, isOwn func(string, image.Location) bool) (f imageFile, ok bool) {
	f = imageFile{ImageFacts: e.ImageFacts, URLs: map[int64]string{}, Stamp: e.stamp}
	f.Record.Locations = nil
	for _, l := range e.Record.Locations {
		url := l.URL
		// A store uses its own login for such a URL. That must not open an object that a user has named.
		//mutate:replace TestFilesHaveNoCredentials && isOwn(e.Record.ID, l) =>
		if bare := image.WithoutCredentials(url); image.LacksCredentials(bare) && isOwn(e.Record.ID, l) {
			url = bare
		}
		//mutate:true TestFilesHaveNoCredentials
		if image.IsWithoutSecret(url) {
			f.Record.Locations = append(f.Record.Locations, l)
			f.URLs[l.ID] = url.Reveal()
		}
		if f.URLs[l.ID] != l.URL.Reveal() {
			f.Stamp = ""
		}
	}
	return f, isInStores(f.Record, stores)
}

func isInStores(m image.Image, stores []string) bool {
	return slices.ContainsFunc(m.Locations, func(l image.Location) bool { return slices.Contains(stores, l.Metadata[image.StoreKey]) })
}

func (f imageFile) entry() *entry {
	for i, l := range f.Record.Locations {
		f.Record.Locations[i].URL = secret.Text(f.URLs[l.ID])
	}
	return &entry{ImageFacts: f.ImageFacts, stamp: f.Stamp}
}
