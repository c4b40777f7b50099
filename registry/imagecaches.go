package registry

import (
	"context"
	"time"
)

// CacheQueue contains the images that nodes read into the cache. It survives restarts and
// uses the clock of the database.
type CacheQueue interface {
	Jobs
	// QueueImage adds an image to the queue, to be read after wait: by a node in each of the zones,
	// or by any node if there are none. It does nothing if the queue contains the image for the
	// same zones.
	QueueImage(ctx context.Context, imageID string, wait time.Duration, zones ...string) error
	// QueuedImages returns the ids in the queue, the oldest first.
	QueuedImages(ctx context.Context) ([]string, error)
	// UnqueueImages removes one image, or all images if imageID is "". It returns their number.
	UnqueueImages(ctx context.Context, imageID string) (int, error)
	// ClaimCacheJob returns the oldest job for a node in this zone that is due, or ok=false. Other
	// nodes can claim the same job only after hold. A job is not due until all live nodes have carried
	// out the earlier removals of its image.
	ClaimCacheJob(ctx context.Context, zone string, hold time.Duration) (j Job, ok bool, err error)
}

// CachedObject describes the part of an object that a node has. Nodes send it to each other as JSON.
type CachedObject struct {
	Key      string    `json:"key"`
	Images   []string  `json:"images"`  // ids of the images for which the node has cached it
	Size     int64     `json:"size"`    // of the whole object, in bytes
	Extents  []byte    `json:"extents"` // bitmap of the extents that are complete on this node, lowest bit first
	Count    int       `json:"count"`   // number of extents of the whole object
	Hits     int64     `json:"hits"`    // reads by clients of this node
	LastRead time.Time `json:"last_read"`
	CachedAt time.Time `json:"cached_at"`
}

// CachingNode is the report of a node about its cache.
type CachingNode struct {
	ID  string
	API string // address of its Image API, host:port; "" while it has no saved list
	// Removals is the number of the last removal that the node has carried out.
	Removals int64
	// TTL is the time for which the report is still valid. 0: the node stops.
	TTL time.Duration
	// AnswersCalls is true if the node is part of a cluster, and lists its cached objects for the other nodes.
	AnswersCalls bool
	// Name is for operators. Only CachingNodes sets it.
	Name string
}

// CachedImage is an image with all data in the caches of the live nodes.
type CachedImage struct {
	ID       string
	Size     int64
	Hits     int64
	LastRead time.Time
	CachedAt time.Time
	Nodes    []string // addresses of the nodes that have a part of the data
	Names    []string // names of these nodes, or their addresses
}

// CacheRemovals are the images that a node must remove from its cache.
type CacheRemovals struct {
	Last   int64 // number of the last removal
	All    bool  // remove all images
	Images []string
	Keys   []string // cache keys of the content of these images
	// Kept are those Keys that stay in the caches, because another image has the same content and is pinned.
	Kept []string
	// Reports changes when all nodes should report now: the pinned images have changed, or somebody needs the lists.
	Reports int64
}

// MaxPinnedImages limits the work of the nodes, which look for the data of each pinned image.
const MaxPinnedImages = 1000

// PinnedImages contains the images whose data stays in the caches.
type PinnedImages interface {
	// PinImage pins an image and adds it to the queue. It returns TooLarge if MaxPinnedImages
	// are pinned. The caller has checked that the image exists.
	PinImage(ctx context.Context, imageID string) error
	// UnpinImage returns false if the image was not pinned.
	UnpinImage(ctx context.Context, imageID string) (bool, error)
	// PinnedImages returns the ids, the oldest pin first. It omits deleted images.
	PinnedImages(ctx context.Context) ([]string, error)
}

// CacheLists are the lists of cached objects for readers that can't call the nodes.
type CacheLists interface {
	// CachingNodes returns the live nodes. requested is true until the time of RequestCacheLists has passed.
	CachingNodes(ctx context.Context) (nodes []CachingNode, requested bool, err error)
	// RequestCacheLists makes all nodes save their lists now, and keep them up to date for this time.
	RequestCacheLists(ctx context.Context, keep time.Duration) error
	// SaveCacheList replaces objects in the list of a node, and removes those without images. After an error, a part of the
	// changes may be saved.
	SaveCacheList(ctx context.Context, node string, changed []CachedObject) error
	// LoadCacheList returns the objects of a node with these keys or images, or all of them if names is empty.
	LoadCacheList(ctx context.Context, node string, names []string) ([]CachedObject, error)
}

// ImageCaches coordinates the caches of all nodes. Each node reads the removals that any node has
// requested. A node that was away carries them out later.
type ImageCaches interface {
	CacheQueue
	CacheLists
	PinnedImages
	// ContentKeys returns the cache keys of the content of images.
	ContentKeys(ctx context.Context, imageIDs ...string) ([]string, error)
	// ImagesWithData returns the images that use cached objects, by the keys of the objects. refs has the
	// ids of the images for which the nodes have cached them; other images can have the same content.
	ImagesWithData(ctx context.Context, refs map[string][]string) (map[string][]string, error)
	// UnusedImages returns the ids of those images that don't exist, and whose data no host reads. Images
	// that were deleted within age count as used.
	UnusedImages(ctx context.Context, ids []string, age time.Duration) ([]string, error)
	// RemoveCachedImages requests the removal of images. "" stands for all images.
	RemoveCachedImages(ctx context.Context, imageIDs ...string) error
	// CacheRemovals returns the removals after a number.
	CacheRemovals(ctx context.Context, after int64) (CacheRemovals, error)
	// StartCaching removes the saved list of a node, and returns the last removal that the node has carried out.
	StartCaching(ctx context.Context, node string) (removals int64, err error)
	// ReportCachingNode stores which removals a node has carried out.
	ReportCachingNode(ctx context.Context, n CachingNode) error
	// PurgeCachingNodes removes nodes that failed longer than age ago, and removals that are older, or
	// that all nodes have carried out. A node that was away for longer removes all its data.
	PurgeCachingNodes(ctx context.Context, age time.Duration) (int, error)
}
