package origin

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
)

// Images provides the records of images.
type Images interface {
	Get(ctx context.Context, id string) (image.Image, error)
}

// Registry stores hashes, sizes and versions of the data at locations.
type Registry interface {
	registry.Manifests
	// ReplacedLocations returns the former locations of an image whose objects the stores still keep.
	ReplacedLocations(ctx context.Context, imageID string) ([]image.Location, error)
	// UploadNode returns the node that received the upload of an image, or "".
	UploadNode(ctx context.Context, imageID string) (node string, err error)
}

// Config configures the Parts.
type Config struct {
	Registry  Registry
	Images    Images
	Stores    *Stores
	Locations registry.Locations // names objects for probes; may be nil
	// StatByCoordinator is nil on a node without a cluster.
	StatByCoordinator StatByCoordinator
	// Near reports whether this node reads the stores of a zone; "": those without one. nil: it reads all.
	Near      func(zone string) bool
	Clustered bool   // an unshared store is a separate folder on each node
	NodeID    string // of this node
	Secret    []byte // of the cluster, for private keys
	Share     string // which images with equal data share cache space: verified | project | off
	Geometry  chunk.Geometry
	// IsRunning reports whether a node is a member of the cluster now. It must not block. nil: all nodes run.
	IsRunning func(node string) bool
	// IsZoneRunning reports whether a node of a zone is a member of the cluster now. It must not block. nil: all zones run.
	IsZoneRunning func(zone string) bool
	// HasNodes reports whether a node of the store's zone runs with the store. nil: always. It needs Near.
	HasNodes func(ctx context.Context, st *Store) (bool, error)
	// OnMissing is called when a store has answered a read that it has no such object. It must not block. nil: nothing.
	OnMissing func(imageID string, locationID int64)
	Log       *slog.Logger // nil: no log
}

// Parts are the three parts of this package. The Reader uses the Resolver, and both use the Health. Only the code that
// builds a node or a command needs all three.
type Parts struct {
	Resolver *Resolver
	Reader   *Reader
	Health   *Health

	tasks *tasks
}

// New returns the connected parts. The caller closes them.
func New(c Config) *Parts {
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	t := &tasks{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	health := &Health{
		stores: c.Stores, images: c.Images, locations: c.Locations, nodeID: c.NodeID, isClustered: c.Clustered,
		isNear: c.isNearStore, isRunning: c.IsRunning, log: c.Log, tasks: t, failures: newLRU[time.Time](),
	}
	health.accesses, _ = lru.New[accessKey, *access](maxAccesses) // fails only for a size of 0
	resolver := &Resolver{
		cfg: c, stores: c.Stores, health: health, tasks: t, resolved: newLRU[resolvedEntry](), judged: newLRU[string](),
	}
	reader := &Reader{
		resolver: resolver, health: health, stores: c.Stores, geometry: c.Geometry, nodeID: c.NodeID,
		isNear: c.isNearStore, onMissing: c.OnMissing, buffers: noBuffers{},
	}
	reader.wrongChunks, _ = lru.New[storedChunk, time.Time](maxWrongChunks)
	return &Parts{Resolver: resolver, Reader: reader, Health: health, tasks: t}
}

// SetPeers comes before the first read on a node of a cluster.
func (p *Parts) SetPeers(peers Peers) { p.Resolver.peers, p.Reader.peers = peers, peers }

// Close cancels the first requests to stores and the probes that are still running, and waits for them.
func (p *Parts) Close(ctx context.Context) error { return p.tasks.close(ctx) }

// newLRU returns a cache for facts about locations. One query or request finds each of them again.
func newLRU[V any]() *lru.Cache[int64, V] {
	c, err := lru.New[int64, V](10_000)
	if err != nil {
		panic(err) // the size is greater than 0
	}
	return c
}
