package registry

import (
	"context"
	"slices"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Images stores the records of images. Errors have an image.Kind:
//
//   - NotFound: the image never existed, or is deleted
//   - Conflict: the id is taken, possibly by a deleted image
//   - Unavailable: the database does not answer
type Images interface {
	// Get returns an image that is not deleted, also if the caller may not see it.
	Get(ctx context.Context, id string) (image.Image, error)
	// List returns one page; see Query.
	List(ctx context.Context, q Query) ([]image.Image, error)
	// Create stores m with the current time (UTC, whole seconds).
	Create(ctx context.Context, m image.Image) (image.Image, error)
	// Update calls fn with the current record in a transaction that locks the image, and writes the changes. fn may
	// be called again, so it must have no side effects. Its error is returned unchanged, and nothing is written. With
	// the status deleted or pending_delete, the image is soft-deleted with all that belongs to it, as in Glance.
	Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error)
}

// Tags changes single tags. An image can have thousands, so these calls don't read the others.
type Tags interface {
	// GetWithoutTags is like Images.Get, but returns a record without its tags.
	GetWithoutTags(ctx context.Context, id string) (image.Image, error)
	// UpdateTag is Images.Update, but the record may lack all tags except this one. If fn adds it, and the image then
	// has more than limit tags (negative: no limit), it returns TooLarge.
	UpdateTag(ctx context.Context, id, tag string, limit int, fn func(*image.Image) error) (image.Image, error)
}

// Members stores the projects with which images are shared.
type Members interface {
	// Members returns the members of an image, the oldest first.
	Members(ctx context.Context, imageID string) ([]image.Member, error)
	// Member returns one member, or NotFound.
	Member(ctx context.Context, imageID, project string) (image.Member, error)
	// AddMember shares the image with a project. It returns Conflict for a member, and TooLarge if there are limit
	// members (negative: no limit).
	AddMember(ctx context.Context, imageID, project string, limit int) (image.Member, error)
	SetMemberStatus(ctx context.Context, imageID, project string, s image.MemberStatus) (image.Member, error)
	RemoveMember(ctx context.Context, imageID, project string) error
}

// Upload is one attempt to write the data of an image. Its node must renew the lease, or the reaper cleans up. The
// row stays until the image is purged.
type Upload struct {
	ImageID    string
	Token      string // random, 32 hex digits
	Store      string // store id
	Node       string
	First      bool        // true for the first upload of the image; earlier versions named its object like the image
	Locator    secret.Text // URL of the object; stored before the first byte is written there
	State      UploadState
	LeaseUntil time.Time // by the clock of the database
}

// Location returns the location of the upload's object.
func (up Upload) Location() image.Location { return image.LocationIn(up.Store, up.Locator) }

// DamagedObjectAge is how long a damaged object stays after a correct one has replaced it.
const DamagedObjectAge = 7 * 24 * time.Hour

// UploadState is the state of an upload.
type UploadState string

// The states of an upload.
const (
	UploadLive   UploadState = "live"   // running, or its node has failed and the lease will expire
	UploadStaged UploadState = "staged" // complete, but the object is not a location of its image yet
	UploadDone   UploadState = "done"   // complete: an image uses the object
	UploadFailed UploadState = "failed" // ended; the store may still contain data
	UploadClean  UploadState = "clean"  // ended; the store contains no data
	// UploadForeign is UploadFailed for an object that a user has named as a location. Nodes of earlier versions ignore this
	// state: they would delete the object with the credentials of the store.
	UploadForeign UploadState = "foreign"
)

// Activation contains the results of an upload. One transaction stores them.
type Activation struct {
	Size        int64
	VirtualSize *int64
	Checksum    string // md5, hex
	HashAlgo    string // sha256 or sha512
	HashValue   string
	// HashLater: Checksum, HashAlgo and HashValue are not for the record. CompleteUpload adds a hash job instead.
	HashLater bool
	URL       secret.Text
	Metadata  map[string]string
	Validator string   // version of the stored object, such as an ETag; see Pin
	Node      string   // id of the node, if only this node can read the object; else ""
	Key       string   // cache key of the content and its manifest
	Segments  [][]byte // parts of the manifest; nil for an empty image
	// Converted is nil if the data is that of the user.
	Converted *Conversion
	// VerifiedHash is the expected hash with which the uploaded file was compared; "": none. Only CompleteUpload uses it.
	VerifiedHash image.FileHash
}

// UnknownNode is the node of an upload while no node has found the file in its own folder. No node has this id, so
// the "not found" of a wrong node can't end the deletion.
const UnknownNode = "?"

// StoreAccess describes the stores from which a node can delete data. Zero: all.
type StoreAccess struct {
	Node        string   // id of the node
	Stores      []string // ids of the stores that the node may change; nil: all
	LocalStores []string // ids of the stores that are a separate folder on each node
}

// CanDelete reports whether this node can delete the data of the upload.
func (r StoreAccess) CanDelete(up Upload) bool {
	return (r.Stores == nil || slices.Contains(r.Stores, up.Store)) && (up.Node == r.Node || !slices.Contains(r.LocalStores, up.Store))
}

// Uploads stores the uploads, with leases by the clock of the database.
type Uploads interface {
	PublicNames
	// BeginUpload changes the image from queued to saving. It returns Conflict if it is not queued, also because of
	// WithUploadRequest.
	BeginUpload(ctx context.Context, imageID, store, node string) (Upload, error)
	// BeginConversion creates an upload to the same store for the converted data of a running one. That can't be
	// completed any more, and its reservation ends. It returns Gone if it has ended.
	BeginConversion(ctx context.Context, original Upload) (Upload, error)
	// CancelConversion ends the upload that BeginConversion has created, and does not change the image. The original upload
	// can be completed again, but has no reservation. It returns Gone if one of the two has ended.
	CancelConversion(ctx context.Context, original, converted string) error
	// BeginCopy creates an upload to another store. It returns Conflict unless the image is active or deactivated,
	// and does not change it.
	BeginCopy(ctx context.Context, imageID, store, node string) (Upload, error)
	// CompleteCopy ends a copy. fn adds its location, as in Images.Update. Only the node holder can read the object
	// ("": all). Its errors are those of CompleteUpload.
	CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (image.Image, error)
	// ReplaceLocation ends a copy that replaces a damaged object. One transaction removes the location old (zero:
	// none) and adds the new one with the results in a. The reaper gets the old object after DamagedObjectAge. The
	// error is Conflict if the location old is gone, or as for CompleteUpload.
	ReplaceLocation(ctx context.Context, up Upload, old image.Location, a Activation) (image.Image, error)
	// ReplaceData ends copies with converted data. One transaction replaces all locations, and changes the record.
	// The reaper gets the old objects after ReplacedDataAge, or with the data of the deleted image. The error is Conflict if
	// the image has other locations than the copies replace, if its file must stay, or as for CompleteUpload.
	ReplaceData(ctx context.Context, copies []ConvertedCopy) (image.Image, error)
	// ReplacedLocations returns the former locations of an image whose objects the stores still keep.
	ReplacedLocations(ctx context.Context, imageID string) ([]image.Location, error)
	// SaveLocator stores the URL of the object, for the reaper. Call it before writing the first byte.
	SaveLocator(ctx context.Context, token string, at secret.Text) error
	// RenewUpload extends the lease. It returns Gone if the image was deleted, or the lease has expired.
	RenewUpload(ctx context.Context, token string) error
	// CompleteUpload changes the image from saving to active and stores the results. Gone: the lease has expired, or
	// the image was deleted. Unavailable: the image may already use the object, so the caller must not delete it.
	CompleteUpload(ctx context.Context, token string, a Activation) (image.Image, error)
	// HadLocation reports whether an image has a row for such a location, also a deleted one.
	HadLocation(ctx context.Context, imageID string, at image.Location) (bool, error)
	// AbortUpload ends the upload, also repeatedly. The image is queued again, unless another upload has started.
	// clean: the store has no data. A complete upload stays so while its image exists; then, clean records that its
	// data is gone.
	AbortUpload(ctx context.Context, token string, clean bool) error
	// MarkForDeletion is called when an image no longer uses the object at this location. The reaper then deletes the
	// object. It returns false if no upload has written it.
	MarkForDeletion(ctx context.Context, imageID string, at image.Location) (bool, error)
	// ReleaseObject records that an image needs the object, which the store has written for it, no more.
	// UploadsToClean returns the upload until AbortUpload reports it as clean.
	ReleaseObject(ctx context.Context, imageID, store, node string, at secret.Text) (Upload, error)
	// ReleaseForeign is ReleaseObject for a location that a user has added.
	ReleaseForeign(ctx context.Context, imageID, store, node string, at secret.Text) (Upload, error)
	// AddOrphan records an object without a location. That is no reason to delete it, so it stays for a day.
	AddOrphan(ctx context.Context, imageID, store, node string, at secret.Text) error
	// AdoptObject records an object that the store has written for the image as a complete upload, if there is none.
	// So the reaper removes data of a Glance if a node fails while it deletes the image.
	AdoptObject(ctx context.Context, imageID, store, node string, at secret.Text) error
	// UploadsToClean returns at most n uploads, the oldest first: expired ones, failed ones that are not clean, and
	// those of deleted images. It omits an ended upload if the node can't delete its data. A node may need
	// many calls to find an image that another program has deleted.
	UploadsToClean(ctx context.Context, n int, within StoreAccess) ([]Upload, error)
	// WaitingUploads returns the result of UploadsToClean for all stores and nodes, in the order of the tokens: at most
	// n uploads after a token.
	WaitingUploads(ctx context.Context, after string, n int) ([]Upload, error)
	// AssignUpload corrects the store and the node of an upload, unless another node was faster.
	AssignUpload(ctx context.Context, up Upload, store, node string) error
	// ReapUpload ends an expired upload, and queues its image again. It permits to delete the object only for a
	// reason that the database has recorded, and never while any location refers to it. A missing row is a reason
	// after a day.
	ReapUpload(ctx context.Context, token string) (Disposal, error)
	// CheckMember returns an ErrPaused if this node must not delete stored data now. ReapUpload checks the same.
	CheckMember(ctx context.Context) error
	// NoteKeptKey records that the encryption key of a deleted image has stayed because of CheckMember.
	NoteKeptKey(ctx context.Context, imageID, keyID string) error
	// KeepComplete records that the object of an expired upload is complete. It stays for days: a copy of the
	// database can miss its success.
	KeepComplete(ctx context.Context, token string) error
	// UploadExists reports whether there is an upload with this token, in any state. Without one, unfinished data may be
	// removed, so the errors include those of CheckMember.
	UploadExists(ctx context.Context, token string) (bool, error)
	// UploadNode returns the node that uploaded the data of the image, or "".
	UploadNode(ctx context.Context, imageID string) (node string, err error)
	// IsReferenced reports whether any image may need the object, also under another URL.
	IsReferenced(ctx context.Context, at image.Location) (bool, error)
	// IsReferencedByOthers reports whether an image of another owner may use the object.
	IsReferencedByOthers(ctx context.Context, at image.Location, owner string) (bool, error)
}

// Job is an image that waits in a queue. One node at a time works on it.
type Job struct {
	Queue   string // its table; only the registry sets it
	ImageID string
	Token   string // changes when the image is added again, so that the new job is not lost
	Tries   int    // failed attempts
	Project string // of the image; only ClaimHashJob sets it
}

// Jobs changes jobs of all queues, by the clock of the database.
type Jobs interface {
	// PostponeJob makes the job due after wait and stores j.Tries. It returns false if the job was removed, or
	// replaced by a newer one for the image.
	PostponeJob(ctx context.Context, j Job, wait time.Duration) (bool, error)
	// FinishJob removes the job. It returns false in the same cases.
	FinishJob(ctx context.Context, j Job) (bool, error)
}

// HashJobs is the queue of images to hash.
type HashJobs interface {
	Jobs
	// AddHashJob adds a job that starts after wait, or replaces that of the image. Called before the write that makes
	// the hash necessary, it may be unnecessary, but never missing.
	AddHashJob(ctx context.Context, imageID string, wait time.Duration) (Job, error)
	// ClaimHashJob returns the oldest job that is due, except those of some projects. Others can claim it only
	// after hold.
	ClaimHashJob(ctx context.Context, hold time.Duration, except ...string) (j Job, ok bool, err error)
}

// VerifiedContent is the hash of a location's data, calculated by Glimpse itself.
type VerifiedContent struct {
	LocationID int64
	Algo, Hash string // sha256 or sha512, hex
	Size       int64
	Key        string // cache key of the content and its manifest
}

// Pin is the version of a location's object that Glimpse read first, and that later reads must find. Corrupt: its
// hash differs from that of the image, so nothing is served from it.
type Pin struct {
	LocationID int64
	Size       int64
	Validator  string
	Corrupt    bool
	// Identity is that of the read location, see image.Location.Identity. The registry refuses a pin for another one,
	// and does not return it. "": unknown.
	Identity string
}

// HashedData is the result of hashing the data of a location, possibly long ago.
type HashedData struct {
	ImageID   string
	Content   VerifiedContent // with the size of the pin
	Validator string          // of the pin
	Segments  [][]byte        // the manifest
	// Corrupt marks the location as corrupt instead of storing Content and Segments.
	Corrupt bool
	// Update is called in the transaction, perhaps again. Its error means that the result no longer fits the record.
	Update func(*image.Image) error
	// ChangesRecord is set if Update may change the record.
	ChangesRecord bool
	// KeepsTime leaves updated_at alone. The version of the record still changes.
	KeepsTime bool
}

// Manifests stores the hashes and manifests of image data.
type Manifests interface {
	// SaveHashes stores results in one transaction, also repeatedly. refused has the errors of those that were
	// skipped: the image or the location is gone, the pin is another one, or Update has failed.
	SaveHashes(ctx context.Context, results []HashedData) (refused []error, err error)
	// VerifiedContent returns ok=false if Glimpse has not hashed this data.
	VerifiedContent(ctx context.Context, locationID int64) (c VerifiedContent, ok bool, err error)
	// SaveContent stores the hash of a location's data and its manifest.
	SaveContent(ctx context.Context, c VerifiedContent, segments [][]byte) error
	// LoadPin returns ok=false if the location was never read.
	LoadPin(ctx context.Context, locationID int64) (p Pin, ok bool, err error)
	// SavePin stores p unless the location already has a pin. It returns the stored pin.
	SavePin(ctx context.Context, p Pin) (Pin, error)
	// Holder returns the only node that can read the object of a location, or "".
	Holder(ctx context.Context, locationID int64) (node string, err error)
	// MarkCorrupt sets Corrupt in the pin of a location.
	MarkCorrupt(ctx context.Context, locationID int64) error
	// ReplacePin stores p instead of the pin of the location. The caller has read all data, or nobody has read any.
	ReplacePin(ctx context.Context, p Pin) error
	// ManifestSegment returns one part of a manifest, or ok=false.
	ManifestSegment(ctx context.Context, key string, seg int) (b []byte, ok bool, err error)
}

// Settings stores constants of the cluster. The first node that needs one creates it.
type Settings interface {
	// InitSetting stores the value unless the setting exists. It returns the stored value.
	InitSetting(ctx context.Context, name, value string) (string, error)
	// GetSetting returns the stored value, or "".
	GetSetting(ctx context.Context, name string) (string, error)
}

// Registry joins the interfaces for work on images and their data. A node wraps it, so that each write invalidates
// cached records and a far node delegates its transactions. So each method that a running node uses to change the
// record of an image belongs here. Package sqlstore implements it.
type Registry interface {
	Images
	Tags
	Members
	Uploads
	Twins
	Staging
	Tasks
	CopyJobs
	Manifests
	HashJobs
	Quotas
	DelayedDeletes
	ServiceLeases
	Disks
	// LiveNodes and StoreWorkers find the nodes that can do such work; see Nodes and ZonedStores.
	LiveNodes(ctx context.Context) ([]NodeRow, error)
	StoreWorkers(ctx context.Context, store string) ([]NodeRow, error)
}
