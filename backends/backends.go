package backends

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/cachestore/chunk"
)

// Errors that every driver returns, wrapped with details. Their texts hold neither credentials nor location URLs.
var (
	ErrExists      = errors.New("the key already exists")
	ErrFull        = errors.New("the store is full")
	ErrInUse       = errors.New("the object is in use") // for example, volumes are clones of the image
	ErrNotFound    = chunk.ErrNotFound                  // the object does not exist
	ErrChanged     = chunk.ErrChanged                   // the object no longer has the expected validator
	ErrUnavailable = chunk.ErrUnavailable               // the store does not answer; a retry may succeed
)

// ErrNoFolder marks an ErrUnavailable of Create: a node that should have the folder of the store has looked, and can't use it.
// So the cause is no broken link.
var ErrNoFolder = errors.New("the folder of the store is missing")

// ErrNotWritable marks an error of Create or of a Writer: the store answers, but permits no new objects.
var ErrNotWritable = errors.New("the store is read-only")

// ErrOverLimit is an ErrFull that concerns only one upload: its object is too large, or its user's account has reached a quota.
var ErrOverLimit = fmt.Errorf("%w for this upload", ErrFull)

// IsFolderFault reports whether an upload has reached the machine with the store, and an operator must repair the store.
func IsFolderFault(err error) bool {
	return errors.Is(err, ErrNoFolder) || errors.Is(err, ErrNotWritable)
}

// ErrVacant marks an ErrUnavailable that is no fault: the folder can't be used, but has no images, and nothing depends on it.
var ErrVacant = errors.New("the folder has no images, and has lost its marker: it refuses uploads")

// Locator names an object by its location URL, in the format that Glance uses for the
// driver. The URL may hold credentials. Its text must never reach logs, errors, metrics or
// peers.
//
// The field own is false by default, which is the safe value. The driver then opens the
// object only with the credentials in the URL, because a user may have written it. Drivers
// without credentials in their URLs, such as file and rbd, ignore the field.
type Locator struct {
	url      string
	own      bool
	borrowed bool
}

// NewLocator returns the locator of a URL from any source, including users.
func NewLocator(url string) Locator { return Locator{url: url} }

// AsOwn marks the locator as written by the store itself for the image in question: the caller must have checked that
// the key belongs to that image. In the store's own bucket or container, the driver then uses the store's current
// credentials instead of those in the URL, which may be outdated.
func (l Locator) AsOwn() Locator { return Locator{url: l.url, own: true} }

// IsOwn reports whether AsOwn has marked the locator.
func (l Locator) IsOwn() bool { return l.own }

// String hides the URL.
func (Locator) String() string { return "***" }

// GoString hides the URL from %#v.
func (Locator) GoString() string { return "***" }

// Reveal returns the URL.
func (l Locator) Reveal() string { return l.url }

// Caps lists the abilities of a driver. Calls without their ability return errors.ErrUnsupported.
type Caps struct {
	ReadOnly    bool  // Create and Delete are not supported
	Ranged      bool  // Open can start at any offset
	UnknownSize bool  // Create accepts the size -1
	Validators  bool  // Stat returns a validator, and Open checks it
	NoReplace   bool  // Commit never replaces an existing object
	Pending     bool  // Pending lists unfinished uploads. Without it, the data of uploads stays in the store after a crash
	InUse       bool  // Delete can return ErrInUse, and the store is an InUseChecker
	PartSize    int64 // configured size of the parts of a PartWriter; 0: Create returns no PartWriter
}

// Info is the result of Stat.
type Info struct {
	Size      int64  // -1: unknown
	Validator string // "" if the driver has no validators
}

// Store is an image store. Several goroutines may use it at once.
type Store interface {
	Caps() Caps
	// Open reads n bytes from the offset off, or all if n is -1. If the object is not the version of a given
	// validator, Open or a later Read returns ErrChanged. A read that ends too early returns io.ErrUnexpectedEOF,
	// never io.EOF. The end of ctx also ends later reads. The caller closes the reader.
	Open(ctx context.Context, at Locator, validator string, off, n int64) (io.ReadCloser, error)
	// Stat promises nothing about later reads, unless Open gets its validator.
	Stat(ctx context.Context, at Locator) (Info, error)
	// Create prepares an upload of size bytes (-1: unknown). The store holds no data before the first Write, and the
	// object is invisible until Commit. One of the three returns ErrExists if the key is taken. The end of ctx may also
	// end later writes.
	Create(ctx context.Context, key string, size int64) (Writer, error)
	// Delete returns ErrNotFound if the object does not exist, and ErrInUse if other data depend on it.
	Delete(ctx context.Context, at Locator) error
	// Pending calls fn for each unfinished upload, with its later location and its last write, until fn fails.
	Pending(ctx context.Context, fn func(Locator, time.Time) error) error
	// Abort removes all unfinished uploads to a location, if any, also those of other nodes. They can't be committed
	// any more. Abort needs the ability Pending. Both calls return errors.ErrUnsupported if the account may not list uploads.
	Abort(ctx context.Context, at Locator) error
	Close() error
}

// Writer uploads an object. Only one goroutine may use it.
type Writer interface {
	// A Write without data begins the upload, so that a full store can report it.
	io.Writer
	// Locator returns the location that the object has after Commit, unless it is published; see PublicWriter.
	Locator() Locator
	// Commit makes the object durable and visible. It fails if the size is not the announced one, or if ctx has ended.
	// It never replaces an object: it returns ErrExists.
	Commit(ctx context.Context) (Locator, error)
	// Cancel removes the data of this upload only. It does nothing after Commit. Cancel has its own time limit, and
	// returns an error unless the data is gone.
	Cancel() error
}
