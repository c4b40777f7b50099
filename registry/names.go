package registry

import (
	"context"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// PublicName is the location that a Glance would use for the object of an upload: its name is the id of the image.
// Until the upload is complete, Upload.Locator keeps the private name. Nodes of earlier versions clean up a failed upload by
// deleting the object at Upload.Locator, without further checks.
type PublicName struct {
	URL secret.Text // "": none
	// Identity distinguishes the object of the upload from other objects with this name. "": there is no data yet.
	Identity string
}

// ErrNameInUse says that somebody else may write or delete an object with a public name.
var ErrNameInUse = image.Errorf(image.Conflict, "The name of the image is in use in the store.")

// NameUser is the reason why a new object can't get a public name. Of several reasons, the greatest value counts.
type NameUser int

// The users of a name.
const (
	NameUnused           NameUser = iota
	NameResting                   // a stalled node may still write or delete an object with the name
	NameOfReleased                // an object that the reaper deletes as soon as possible
	NameOfUnacknowledged          // the object of a failed upload, which stays for days
	NameOfReplaced                // an object that other data has replaced, and that stays for days
	NameOfWriter                  // an upload or a Glance may be writing the object
	NameOfLocation                // a location of the image has the name, or can't be decrypted
)

// NameUse is what the database knows about a public name. An object that it does not know can have the name, too.
type NameUse struct {
	User    NameUser
	Until   time.Time // end of NameResting and NameOfReplaced, by the clock of the database
	WasUsed bool      // an upload to this store has or had the name
}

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
	// NameUse describes the use of the object name in at. The metadata of at names the store. The image may be missing.
	NameUse(ctx context.Context, imageID string, at image.Location) (NameUse, error)
	// DropLostLocation removes the location lost, which has no object in the store. That frees the name of the object. Nothing is
	// deleted, because the caller may have reached the wrong server. The error is Conflict unless the image keeps the location good.
	DropLostLocation(ctx context.Context, imageID string, lost, good image.Location) error
	// MayHaveData reports whether an upload of the image is not clean.
	MayHaveData(ctx context.Context, imageID string) (bool, error)
}
