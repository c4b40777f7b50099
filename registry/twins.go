package registry

import (
	"context"

	"glimpse/registry/image"
)

// Twins finds the used locations that may lead to an object under another name; see image.Location.IsTwin.
type Twins interface {
	// Twins may read all locations. It returns none after the first one for which MayShareObject is true.
	Twins(ctx context.Context, at image.Location) ([]ImageLocation, error)
	// ObjectOwners returns the known facts about the objects of these images.
	ObjectOwners(ctx context.Context, imageIDs []string) (ObjectOwners, error)
	// ImageSizes returns the sizes of those images that are active or deactivated.
	ImageSizes(ctx context.Context, imageIDs []string) (map[string]int64, error)
}

// DoubtError says that an object stays, because the stores can't prove that no image needs it.
type DoubtError struct {
	ImageID string // the image that may need the object
	Store   string // of the twin, or of the copy that is not confirmed
	Reason  error  // contains no URL
	// MayBeLast says that the image has no twin of the object, but no other confirmed copy either.
	MayBeLast bool
}

func (d *DoubtError) Error() string {
	if d.MayBeLast {
		return "the image " + d.ImageID + " may have no other copy, although it names the store " + d.Store + ": " +
			d.Reason.Error()
	}
	return "the image " + d.ImageID + " may use the same object through the store " + d.Store + ": " + d.Reason.Error()
}

func (d *DoubtError) Unwrap() error { return d.Reason }
