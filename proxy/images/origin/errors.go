package origin

import (
	"errors"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

var (
	// ErrNoData is the answer for an image that never got data.
	ErrNoData = errors.New("the image has no data")
	// ErrBadData marks data that differs from the record or the manifest.
	ErrBadData = errors.New("bad data")
	// ErrWrongHash is the ErrBadData of data that was compared with its hash.
	ErrWrongHash = image.Wrap(image.Unavailable, ErrBadData, "The image's data does not match its hash.")
	// ErrUnknownStore is the answer for a location in a store that the configuration lacks.
	ErrUnknownStore = image.Wrap(image.Unavailable, errors.New("the configuration has no such store"), "The image lies in a store that this service does not have.")

	// errOnOtherNode must not match ErrNoData or backends.ErrNotFound: the image has data.
	errOnOtherNode = image.Wrap(image.Unavailable, chunk.ErrUnresolved, "The image's file is not in this node's folder; it may be in another node's.")
	errClosed      = errors.New("the service is closed")
)

// Unavailable returns the error that users see while an image store does not answer.
func Unavailable(err error) error {
	return image.Wrap(image.Unavailable, err, "The image's store is not available now.")
}

// UserError gives an error of a store or of the cache the kind and the text that users see.
func UserError(err error) error {
	if err == nil || errors.As(err, new(*image.Error)) {
		return err
	}
	if errors.Is(err, chunk.ErrRange) {
		return image.Wrap(image.BadRange, err, "The range lies outside the image.")
	}
	// Operators must not search for an outage of the store.
	if errors.Is(err, chunk.ErrChanged) {
		return image.Wrap(image.Unavailable, err, "The image's data has changed in its store.")
	}
	if errors.Is(err, chunk.ErrCorrupt) {
		return image.Wrap(image.Unavailable, err, "The image's data does not match its hash.")
	}
	return Unavailable(err)
}

// IsOutage reports whether the database or a store did not answer. Such an error says nothing about the data.
func IsOutage(err error) bool {
	return errors.As(err, new(*registry.DatabaseOutage)) || errors.Is(err, backends.ErrUnavailable)
}

// LacksFolder reports whether a file store has refused a new object, because its folder is not mounted.
func LacksFolder(err error) bool { return errors.Is(err, backends.ErrNoFolder) }

// isMissing reports whether the store has answered that there is no data.
func isMissing(err error) bool {
	return errors.Is(err, ErrNoData) || errors.Is(err, backends.ErrNotFound)
}

// moreImportantError returns the error for several failed locations: "no data" only if none has another one.
func moreImportantError(last, err error) error {
	if errors.Is(last, ErrNoData) || isMissing(last) && !isMissing(err) {
		return err
	}
	return last
}
