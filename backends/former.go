package backends

import (
	"context"
	"errors"
	"strings"
)

// A former place is a folder, bucket or container in which a store keeps older images. The configuration names such
// places. A location never opens one, because users choose URLs and ids. The store reads and deletes there only the
// objects that it has written for their images. Uploads, lists and sweeps omit former places.

// ErrUnnamedPlace says nothing about the existence of the object, and nothing about the health of the store.
var ErrUnnamedPlace = errors.New("the location is in a place that the configuration of the store does not name")

// PlaceNamer is an additional interface of stores that can have former places.
type PlaceNamer interface {
	// NamePlace returns the entry that the list of former places lacks for a location, or "". isStores is false if the
	// location has the login of somebody else, or if its object was not written for its image. Only folders do I/O.
	NamePlace(ctx context.Context, at Locator) (missing string, isStores bool)
}

// AsBorrowed is AsOwn for an object whose name is not that of the image in question.
func (l Locator) AsBorrowed() Locator { return Locator{url: l.url, own: true, borrowed: true} }

// IsBorrowed reports whether AsBorrowed has marked the locator.
func (l Locator) IsBorrowed() bool { return l.borrowed }

// MayBeFormer reports whether a former place is open to a locator whose object has this name.
func (l Locator) MayBeFormer(name string) bool {
	_, _, isImage := ParseImageKey(name)
	//mutate:true backends/file.TestFormerFolderServesOnlyFilesOfTheirImages
	return l.own && !l.borrowed && isImage
}

// ContainerBase removes the part of an object's name that Swift stores can add to the name of the container.
func ContainerBase(container, object string) string {
	base, added, _ := strings.CutLast(container, "_")
	if base != "" && added != "" && strings.HasPrefix(strings.ToLower(object), strings.ToLower(added)) {
		return base
	}
	return container
}
