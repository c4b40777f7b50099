package registry

import (
	"context"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// DelayedDeletes handles images with the status pending_delete: deleted for users, with data until FinishDelete.
type DelayedDeletes interface {
	// PendingDeletes returns at most n ids of images that were deleted longer than age ago, the oldest first.
	PendingDeletes(ctx context.Context, age time.Duration, n int) ([]string, error)
	// FinishDelete changes the status to deleted. It returns the locations whose data must be deleted: none while a
	// host holds the image. It returns NotFound unless the image was pending_delete for longer than age.
	FinishDelete(ctx context.Context, id string, age time.Duration) (image.Image, error)
	// RestoreImage gives the image its former status again, with all that belonged to it, or returns NotFound.
	RestoreImage(ctx context.Context, id string) (image.Image, error)
}

// Disposal says what may happen to the object of an ended upload.
type Disposal int

const (
	// KeepObject is the zero value: without a reason, nothing is deleted.
	KeepObject Disposal = iota
	// AbortObject permits to remove the data of an unfinished object. A complete object stays.
	AbortObject
	// DeleteObject permits to remove the object.
	DeleteObject
)

// Conditions that a permission can have in addition. The permission then counts only if Deleter.MayDelete agrees.
const (
	HasTwin          Disposal = 4 << iota // a used location is a twin of the object
	HasTwinElsewhere                      // such a location belongs to another image
	NeedsOtherCopy                        // the image of the object must keep its data
)

func (d Disposal) deletes() bool { return d&DeleteObject != 0 }

// Deleter deletes objects. Its errors are Unavailable if the store does not answer, and Conflict while other data,
// such as a cloned volume, depends on the object. They don't contain the URL.
type Deleter interface {
	// MayDelete asks the stores about the other copies of an image, and about the twins of its object; everywhere
	// includes the twins in other images. With false and no error, the deletion is over. A *DoubtError says that the
	// deletion must wait.
	MayDelete(ctx context.Context, at ImageLocation, everywhere bool) (bool, error)
	// DeleteLocator deletes an object, also an unfinished one. It returns no error if there is none.
	DeleteLocator(ctx context.Context, store string, at secret.Text) error
	// DeleteForeign deletes the object of an UploadForeign, with the rights in its URL.
	DeleteForeign(ctx context.Context, up Upload) error
	// AbortLocator deletes only the data of unfinished objects. complete reports that the object exists.
	AbortLocator(ctx context.Context, store string, at secret.Text) (complete bool, err error)
	// AbortPublicName deletes the unfinished data that one upload has written under a name. complete reports that the
	// object with this name is that of the upload.
	AbortPublicName(ctx context.Context, store string, name PublicName) (complete bool, err error)
}

type bulkKey struct{}

// WithBulkDeletion marks work that may delete many objects. Its deletions can share one search for other users of the objects.
func WithBulkDeletion(ctx context.Context) context.Context {
	return context.WithValue(ctx, bulkKey{}, true)
}

// IsBulkDeletion reports whether ctx comes from WithBulkDeletion.
func IsBulkDeletion(ctx context.Context) bool { return ctx.Value(bulkKey{}) != nil }

type deletionsBeforeKey struct{}

// WithDeletionsBefore marks work for deletions that were all recorded before t. They share one scan of the locations
// that begins at t or later, so they miss no change that happened before they were recorded.
func WithDeletionsBefore(ctx context.Context, t time.Time) context.Context {
	return context.WithValue(ctx, deletionsBeforeKey{}, t)
}

// DeletionsBefore returns the time of WithDeletionsBefore, or the zero time.
func DeletionsBefore(ctx context.Context) time.Time {
	t, _ := ctx.Value(deletionsBeforeKey{}).(time.Time)
	return t
}

// Disposer is the only code that deletes the objects of ended uploads, as Uploads.ReapUpload decides.
type Disposer struct {
	Uploads Uploads
	Deleter Deleter
	// Access describes the data that this node can delete.
	Access StoreAccess
}

// Dispose ends an expired upload, and deletes its object if permitted. It returns true if nothing is left to do.
func (d Disposer) Dispose(ctx context.Context, up Upload) (gone bool, err error) {
	may, err := d.Uploads.ReapUpload(ctx, up.Token)
	//mutate:replace proxy/images/operations.TestOtherNodeEndsUploadOfFailedNode (may == KeepObject || !d.Access.CanDelete(up)) => may == KeepObject
	if err != nil || (may == KeepObject || !d.Access.CanDelete(up)) {
		return false, err
	}
	current, name, err := d.Uploads.LoadUpload(ctx, up.Token)
	if err != nil || current.State == UploadClean { // another node was faster, and the name may have a new object
		return err == nil, err
	}
	// The locator comes first. Without the data there, a stalled writer can't take the public name.
	complete, err := d.removeAtLocator(ctx, current, may)
	if err == nil && name.Identity != "" {
		var public bool
		public, err = d.removePublic(ctx, current, name, may)
		complete = complete || public
	}
	switch {
	case err != nil:
		return false, err
	case complete:
		return false, d.Uploads.KeepComplete(ctx, up.Token)
	}
	return true, d.Uploads.AbortUpload(ctx, up.Token, true)
}

// removeAtLocator deletes the object at the locator of an upload. With AbortObject, it deletes only unfinished data, and kept
// reports that a complete object stays.
func (d Disposer) removeAtLocator(ctx context.Context, up Upload, may Disposal) (kept bool, err error) {
	if up.Locator == "" { // nothing was written
		return false, nil
	}
	switch proven, err := d.checkTwins(ctx, up, up.Locator, may); {
	//mutate:replace proxy/images/operations.TestMovesLoseNoData !proven => !proven && false
	case !proven:
		return false, err
	case may.deletes() && up.State == UploadForeign:
		return false, d.Deleter.DeleteForeign(ctx, up)
	case may.deletes():
		return false, d.Deleter.DeleteLocator(ctx, up.Store, up.Locator)
	}
	return d.Deleter.AbortLocator(ctx, up.Store, up.Locator)
}

// removePublic is removeAtLocator for a name that the object of somebody else can have.
func (d Disposer) removePublic(ctx context.Context, up Upload, name PublicName, may Disposal) (kept bool, err error) {
	own, err := d.Deleter.AbortPublicName(ctx, up.Store, name)
	//mutate:replace proxy/images/operations.TestObjectOfAnotherWriterStays !own || =>
	if err != nil || !own || !may.deletes() {
		return own, err
	}
	if proven, err := d.checkTwins(ctx, up, name.URL, may); !proven {
		return false, err
	}
	return false, d.Deleter.DeleteLocator(ctx, up.Store, name.URL)
}

// checkTwins reports whether the conditions of a permission are met for an object of the upload.
func (d Disposer) checkTwins(ctx context.Context, up Upload, url secret.Text, may Disposal) (bool, error) {
	//mutate:replace proxy/images/operations.TestWaitingDeletionKeepsLastCopy |NeedsOtherCopy =>
	if may&(HasTwin|NeedsOtherCopy) == 0 {
		return true, nil
	}
	at := ImageLocation{up.ImageID, image.LocationIn(up.Store, url)}
	return d.Deleter.MayDelete(ctx, at, may&HasTwinElsewhere != 0)
}
