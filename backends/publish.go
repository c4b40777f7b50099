package backends

import (
	"context"
	"errors"
)

// Glance names an object like its image, and other programs rely on this public name. Anybody can try to write such
// a name, so an upload begins under a private key and must ask before it takes the name.

// PublicName is the location with Glance's name, for one upload.
type PublicName struct {
	At Locator
	// Identity distinguishes the object of this upload from all others that have or had the name.
	Identity string
}

// Claim asks for a name at the last moment before the object gets it. It returns ErrExists to refuse the name. All
// other errors end the upload.
type Claim func(context.Context, PublicName) error

// PublicWriter is an additional interface of the Writers of a Publisher. Call its methods before the first Write.
type PublicWriter interface {
	Writer
	// PublicName returns the name for an image, or ErrExists. A driver that can't rename data returns the Identity
	// now, because all data of the upload will be written under this name.
	PublicName(ctx context.Context, imageID string) (PublicName, error)
	// Publish makes Commit use the name from PublicName. If claim refuses the name, or another object has it, the
	// object gets the private key. A driver that can't rename data returns ErrExists instead. Locator does not change.
	Publish(claim Claim)
}

// Publisher is an additional interface of stores whose objects can get Glance's names. Their Pending and Abort
// ignore the uploads of a Glance.
type Publisher interface {
	// AbortPublic removes the unfinished data that one upload has written under a name. complete reports whether the
	// object with the name belongs to this upload. Call Abort with the private location first.
	AbortPublic(ctx context.Context, name PublicName) (complete bool, err error)
}

// CommitPublic gives complete data its public name if possible, and else its private location. name must return
// ErrExists instead of replacing an object. claim is nil for an upload that is not published.
func CommitPublic(ctx context.Context, claim Claim, public PublicName, private Locator, name func(Locator) error) (Locator, error) {
	if claim == nil {
		return private, name(private)
	}
	err := claim(ctx, public)
	//mutate:true backends/file.TestStoreSuite
	if err == nil {
		err = name(public.At)
	}
	if errors.Is(err, ErrExists) {
		return private, name(private)
	}
	return public.At, err
}
