package registry

import (
	"context"

	"glimpse/registry/image"
)

// PublicName is the location that a Glance would use for the object of an upload: its name is the id of the image.
// Until the upload is complete, its Locator stays the private one, because nodes of earlier versions delete whatever
// has that name.
type PublicName struct {
	URL image.Secret // "": none
	// Identity distinguishes the object of the upload from other objects with this name. "": there is no data yet.
	Identity string
}

// ErrNameInUse says that somebody else may write or delete an object with a public name.
var ErrNameInUse = image.Errorf(image.Conflict, "The name of the image is in use in the store.")

// PublicNames decides which upload may use a public name. The call that completes an upload with a claimed name makes
// this name its Locator.
type PublicNames interface {
	// ReserveName records that a live upload writes unfinished data under a name. Several uploads may do that. It
	// returns ErrNameInUse if ClaimName would.
	ReserveName(ctx context.Context, token string, name PublicName) error
	// ClaimName permits a live upload to give its complete object the name, and renews the lease. It can be repeated.
	// It returns Gone if the upload has ended, and ErrNameInUse while anybody else may write or delete such an object.
	ClaimName(ctx context.Context, token string, name PublicName) error
	// LoadUpload returns an upload, and the name under which it may have data besides its Locator. The error is Gone if
	// there is no such upload.
	LoadUpload(ctx context.Context, token string) (Upload, PublicName, error)
	// MayHaveData reports whether an upload of the image is not clean.
	MayHaveData(ctx context.Context, imageID string) (bool, error)
}
