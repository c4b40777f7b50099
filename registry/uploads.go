package registry

import (
	"context"
	"time"

	"glimpse/registry/image"
)

// StageHostProperty names the node with the staged data, to which a Glance forwards the import and the deletion.
const StageHostProperty = "os_glance_stage_host"

// StagedUpload is complete, but no location has its data yet. Its image is uploading.
type StagedUpload struct {
	Upload
	Activation // URL is the Locator, and Segments is nil
	// Checks contains the format and the verified signature of the data, as JSON of package operations.
	Checks []byte
}

// Staging stores uploads in two steps: first the data, and later the activation.
type Staging interface {
	// BeginStaging changes the image from queued to uploading. It returns Conflict like BeginUpload.
	BeginStaging(ctx context.Context, imageID, store, node string) (Upload, error)
	// CompleteStaging ends the upload of staged data. The image stays uploading and gets the size, and fn may change
	// its properties. Its errors are those of CompleteUpload.
	CompleteStaging(ctx context.Context, token string, a Activation, checks []byte, fn func(*image.Image) error) (image.Image, error)
	// StagedUpload returns the staged data of an image, which may be deleted, or NotFound.
	StagedUpload(ctx context.Context, imageID string) (StagedUpload, error)
	// DiscardStaged ends at most n staged uploads, and returns their number. Their images are queued again.
	DiscardStaged(ctx context.Context, n int) (int, error)
	// BeginImport creates an upload for an importing image, without changing it.
	BeginImport(ctx context.Context, imageID, store, node string) (Upload, error)
	// CompleteImport is CompleteUpload for an importing image. fn adds the location, and may make the image active.
	// The reaper deletes the data of those that it removes.
	CompleteImport(ctx context.Context, token string, a Activation, fn func(*image.Image) error) (image.Image, error)
}

// UploadRequest is a request with the data of an image. Some clients, such as Nova and Cinder, repeat a failed one
// without going back to the start of their file. Only the same id shows that the second one has just the rest.
type UploadRequest struct {
	ID   string // X-OpenStack-Request-ID; "": the client has sent none
	Size int64  // of the data; -1: unknown
}

// ErrPartialUpload is the error for an upload that may contain only the rest of an image.
var ErrPartialUpload = image.Errorf(image.Conflict, "An earlier upload with the same X-OpenStack-Request-ID has ended without success, and this one may contain only the rest of the image. Send the whole image with another request id.")

type uploadRequestKey struct{}

// WithUploadRequest makes BeginUpload and BeginStaging return ErrPartialUpload if the image had an upload with the
// same request id, unless the size shows that the client sends the same data again.
func WithUploadRequest(ctx context.Context, q UploadRequest) context.Context {
	return context.WithValue(ctx, uploadRequestKey{}, q)
}

// UploadRequestOf returns the request of WithUploadRequest, or an empty one.
func UploadRequestOf(ctx context.Context) UploadRequest {
	q, _ := ctx.Value(uploadRequestKey{}).(UploadRequest)
	return q
}

// Conversion is the result of the attempt to store other data than was uploaded.
type Conversion struct {
	// Upload is the token of the upload with the original data, to be deleted after the change. "": there is none.
	Upload     string
	DiskFormat string // of the new data; "": the data is the uploaded file
	Uploaded   image.UploadedFile
	Obstacle   string // why the data is the uploaded file
}

// IsDisk reports whether the data is not the uploaded file. c may be nil.
func (c *Conversion) IsDisk() bool { return c != nil && c.DiskFormat != "" }

// Apply changes the record. c is nil if nobody has tried to convert the data.
func (c *Conversion) Apply(m *image.Image) {
	if c == nil {
		c = &Conversion{}
	}
	if c.IsDisk() {
		m.DiskFormat = &c.DiskFormat
	}
	m.SetUploadedFile(c.Uploaded)
	m.SetNotConverted(c.Obstacle)
}

// ReplacedDataAge is how long the old data of a converted image stays, for running downloads and for backups of the
// database.
const ReplacedDataAge = 7 * 24 * time.Hour

// ConvertedCopy is an upload that has converted the data of an image in one store.
type ConvertedCopy struct {
	Upload
	Activation                // the URL is the Locator
	Old        image.Location // zero: the store had no copy
	// Change makes further changes of the record. May be nil.
	Change func(*image.Image) error
}
