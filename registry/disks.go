package registry

import (
	"context"
	"crypto/sha1" // as in Nova
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/registry/image"
)

const (
	// HoldLife is the time after which a hold expires unless its host renews it. So long can a host be off for
	// maintenance. "glance-manage db purge" usually removes the rows of deleted images later, after 30 days.
	HoldLife = 14 * 24 * time.Hour
	// MaxHolds limits the hosts that hold an image.
	MaxHolds = 10_000
	// MaxReadOrder limits the blocks of a read order.
	MaxReadOrder = 1 << 16
)

// Disks answers the questions of compute hosts that use images as the disks of their guests.
//
// Guests need the data of their image after its deletion, so hosts place holds on the images that they use. The
// deletion of a held image looks complete to users, and its storage does not count for their quota. But the data
// stays until all holds have ended or expired. If a hold and a deletion happen at the same time, either the hold
// fails or the data stays.
type Disks interface {
	// ImageBySHA1 returns the id that has this SHA-1, as in the file names of Nova's image cache, or NotFound. It
	// finds new images at once, also those of a Glance, and deleted ones, but only ids in lower case.
	ImageBySHA1(ctx context.Context, sum [sha1.Size]byte) (id string, err error)

	// HoldImage creates or renews the hold with this HoldName on an image with data. A withdrawn or deleted image
	// needs an earlier hold, or it returns NotFound.
	HoldImage(ctx context.Context, imageID, host string, withdrawn bool) error
	// EndHold ends the hold with this HoldName, or all holds of a host without a user.
	EndHold(ctx context.Context, imageID, host string) error
	// HeldImage returns a deleted or deactivated image on which a host has a hold, else NotFound. A deleted one looks
	// active, and has the locations with data.
	HeldImage(ctx context.Context, imageID string) (image.Image, error)
	// IsHolder reports whether a user holds an image. If the image is deleted, an ended hold counts until RemoveHolds,
	// and holds of earlier versions, without a user, count for all.
	IsHolder(ctx context.Context, imageID, user string) (bool, error)
	// UnheldImages returns at most n images for RemoveHolds. held is the number of deleted images whose data stays.
	UnheldImages(ctx context.Context, n int) (ids []string, held int, err error)
	// RemoveHolds removes the ended holds of an image, unless a host holds it again. It returns a deleted image with
	// the locations whose data must go.
	RemoveHolds(ctx context.Context, imageID string) (image.Image, error)

	// ReadOrder returns the blocks of an image in the order in which guests read them when they boot, or nil.
	ReadOrder(ctx context.Context, imageID string) ([]uint32, error)
	// SaveReadOrder reports the order of a boot. MergeReadOrder decides whether it replaces the stored order.
	SaveReadOrder(ctx context.Context, imageID string, blocks []uint32) error
}

// EncodeReadOrder returns the blocks of a read order with 4 bytes for each number, the lowest first.
func EncodeReadOrder(blocks []uint32) []byte {
	b := make([]byte, 0, 4*len(blocks))
	for _, n := range blocks {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return b
}

// DecodeReadOrder reads the result of EncodeReadOrder.
func DecodeReadOrder(b []byte) (blocks []uint32) {
	for ; len(b) >= 4; b = b[4:] {
		blocks = append(blocks, binary.LittleEndian.Uint32(b))
	}
	return blocks
}

// IsSimilarReadOrder reports whether two orders share 7/8 of their blocks. Many guests boot from an image at the same
// time, and read almost the same.
func IsSimilarReadOrder(a, b []uint32) bool {
	have := make(map[uint32]bool, len(a))
	for _, n := range a {
		have[n] = true
	}
	common := 0
	for _, n := range b {
		if have[n] {
			common++
		}
	}
	return 8*common >= 7*max(len(a), len(b))
}

// CachedDisks keeps the records of held images and their holders. So the reads of guests need no query, and continue
// while the database does not answer.
type CachedDisks struct {
	Disks
	records, holders *RecordCache
	ends             atomic.Int64 // counts the calls of EndHold, after each of which the holders are read again
}

// NewCachedDisks returns disks with such a cache. The caller closes it.
func NewCachedDisks(disks Disks, c RecordCacheConfig) *CachedDisks {
	records, users := NewRecordCache(heldImages{disks: disks}, c), NewRecordCache(holders{disks: disks}, c)
	return &CachedDisks{Disks: disks, records: records, holders: users}
}

// Close ends the reads of records.
func (c *CachedDisks) Close() {
	c.records.Close()
	c.holders.Close()
}

// HeldImage implements Disks.
func (c *CachedDisks) HeldImage(ctx context.Context, imageID string) (image.Image, error) {
	return c.records.Get(ctx, imageID)
}

// IsHolder implements Disks. After the end of a hold on another node, the answer can be outdated for MaxStaleness.
func (c *CachedDisks) IsHolder(ctx context.Context, imageID, user string) (bool, error) {
	_, err := c.holders.Get(ctx, fmt.Sprintf("%d %s %s", c.ends.Load(), imageID, user))
	if err != nil && image.KindOf(err) == image.NotFound {
		return false, nil
	}
	return err == nil, err
}

// EndHold implements Disks.
func (c *CachedDisks) EndHold(ctx context.Context, imageID, host string) error {
	err := c.Disks.EndHold(ctx, imageID, host)
	if err == nil { // a failure during an outage must not cost other guests their permission
		c.ends.Add(1)
	}
	return err
}

// holders has an empty record for each key of CachedDisks.IsHolder that names a holder.
type holders struct {
	Images // nil: only Get is used
	disks  Disks
}

func (h holders) Get(ctx context.Context, key string) (image.Image, error) {
	parts := strings.SplitN(key, " ", 3)
	holds, err := h.disks.IsHolder(ctx, parts[1], parts[2])
	if err == nil && !holds {
		err = image.Errorf(image.NotFound, "The user has no hold on the image.")
	}
	return image.Image{ID: key, Status: image.Active}, err
}

// heldImages are the records that HeldImage returns.
type heldImages struct {
	Images // nil: only Get is used
	disks  Disks
}

func (h heldImages) Get(ctx context.Context, id string) (image.Image, error) {
	return h.disks.HeldImage(ctx, id)
}

// WithHeldImages adds the deleted images that hosts hold. Only code below the permission checks may use it.
func WithHeldImages(images Images, disks Disks) Images { return withHeldImages{images, disks} }

type withHeldImages struct {
	Images
	disks Disks
}

func (w withHeldImages) Get(ctx context.Context, id string) (image.Image, error) {
	m, err := w.Images.Get(ctx, id)
	if !MayBeHeld(err) {
		return m, err
	}
	held, herr := w.disks.HeldImage(ctx, id)
	if image.KindOf(herr) == image.NotFound {
		return m, err
	}
	return held, herr
}

// MayBeHeld reports whether HeldImage may know an image although Images.Get has failed with err.
func MayBeHeld(err error) bool {
	k := image.KindOf(err)
	return err != nil && (k == image.NotFound || k == image.Unavailable)
}
