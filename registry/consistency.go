package registry

import (
	"context"
	"slices"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// ImageLocation is a location with the id of its image.
type ImageLocation struct {
	ImageID string
	image.Location
}

// StoredCopy is a location with the facts about its image that explain the space in a store.
type StoredCopy struct {
	ImageLocation
	Name, Owner, ImageStatus string
	Size                     int64
	Created                  time.Time
}

// ObjectUpload is an upload that has written an object.
type ObjectUpload struct {
	Upload
	Pending bool // the upload still runs, or the reaper will delete its data
}

// ObjectOwners contains the facts that the registry has about the objects of some images.
type ObjectOwners struct {
	Existing  []string        // ids of the images that are not deleted
	Locations []ImageLocation // as in LocationsAfter
	Uploads   []ObjectUpload
}

// StuckAge is the time after which nobody expects the end of an upload that no node works on.
const StuckAge = 24 * time.Hour

// TableCount is a number of keys in a table.
type TableCount struct {
	Table string
	Count int
}

// Consistency finds out whether the registry agrees with the image stores and the caches.
type Consistency interface {
	// LocationsAfter returns at most n locations after an id, in order. Deleted ones count if they are
	// pending_delete.
	LocationsAfter(ctx context.Context, after int64, n int) ([]ImageLocation, error)
	// ObjectOwners returns the known facts about the objects of these images.
	ObjectOwners(ctx context.Context, imageIDs []string) (ObjectOwners, error)
	// CountLeftovers counts, by table, the rows of Glimpse whose image, location or upload is missing, or was deleted
	// longer than age ago.
	CountLeftovers(ctx context.Context, age time.Duration) ([]TableCount, error)
}

// Locations reads the locations of all images. That can take long, so no client request may wait for it.
type Locations interface {
	// LocationURLs returns at most n URLs with one of the prefixes, the newest first. With a holder, it returns only
	// files in the local folder of that node.
	LocationURLs(ctx context.Context, prefixes []string, holder string, n int) ([]secret.Text, error)
	// LocationStores returns the store ids in the metadata of locations, in order. It reads at most n different
	// texts.
	LocationStores(ctx context.Context, n int) ([]string, error)
}

// StoreIDs returns the store ids in metadata, sorted and without duplicates.
func StoreIDs(metadata []map[string]string) []string {
	var ids []string
	for _, m := range metadata {
		if id := m["store"]; id != "" {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// LocationAudit is the last audit of a location: all its data was read and compared with the digests.
type LocationAudit struct {
	ImageID    string
	LocationID int64
	Last       time.Time // end of the audit, by the clock of the database
	Damaged    bool      // the data was wrong or missing, and could not be repaired
	Failures   int       // see PostponeAudit
}

// LocationAudits stores when locations were audited, by the clock of the database. A node claims a location to read
// it.
type LocationAudits interface {
	// ScheduleAudits adds the locations without an audit. The data of the last day counts as audited now. Older
	// locations get different times in the last period, so that their audits don't begin all at once.
	ScheduleAudits(ctx context.Context, period time.Duration) error
	// RequestAudits makes a location of an image due, or all if it is 0, except for those that are claimed.
	RequestAudits(ctx context.Context, imageID string, locationID int64) error
	// DueAudits returns at most n locations that were not audited for a period, the oldest first, after the given one
	// (zero value: from the first). It omits claimed locations and, with a node, files in the folders of other nodes.
	DueAudits(ctx context.Context, node string, period time.Duration, after LocationAudit, n int) ([]LocationAudit, error)
	// DamagedLocations returns at most n locations with a damaged last audit or a corrupt pin.
	DamagedLocations(ctx context.Context, n int) ([]LocationAudit, error)
	// UncheckedLocations returns at most n unclaimed locations of images with a hash that Glimpse has never compared.
	// Public images come first, and then the newest. CountUnchecked counts such images, also the claimed ones.
	UncheckedLocations(ctx context.Context, n int) ([]LocationAudit, error)
	CountUnchecked(ctx context.Context) (images int, err error)
	// HoldingHosts returns the names of the compute hosts that have the disk of an image.
	HoldingHosts(ctx context.Context, imageID string) ([]string, error)
	// ClaimAudit reserves the audit of a location until hold has passed (0: ends it). The same token renews it. It
	// returns false if there is another claim, or a newer audit than a.
	ClaimAudit(ctx context.Context, a LocationAudit, token string, hold time.Duration) (bool, error)
	// PostponeAudit ends the claim of a failed audit, and stores a.Failures until the next claim. The location is due
	// after wait, or after RequestAudits.
	PostponeAudit(ctx context.Context, a LocationAudit, token string, wait time.Duration) error
	// FinishAudit stores the result and ends the claim, unless another node has claimed the location.
	FinishAudit(ctx context.Context, locationID int64, token string, damaged bool) error
}
