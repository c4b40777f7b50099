package origin

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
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

// Config configures a Source.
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

// Source reads images from their stores. It implements chunk.Source and cachestore.Manifests.
type Source struct {
	cfg              Config
	stores           *Stores
	resolved         *lru.Cache[int64, resolvedEntry] // by the row ids of locations
	failures         *lru.Cache[int64, time.Time]     // when locations that have failed are read first again
	judged           *lru.Cache[int64, string]        // the MarkKey with which marked data was wrong again
	wrongChunks      *lru.Cache[storedChunk, time.Time]
	accesses         *lru.Cache[accessKey, *access]
	tasks            tasks
	damagedManifests sync.Map // keys of manifests
	transferWidths   sync.Map // by the ids of stores
	unsaved          unsavedHashes
	buffers          Buffers      // see SetBuffers
	loadManifest     LoadManifest // nil: see SetLoadManifest
	peers            Peers        // nil: see SetPeers
	checkChanged     CheckChanged // nil: see SetCheckChanged
}

// maxWrongChunks are remembered, each one only for its next attempts.
const maxWrongChunks = 1000

// New returns a Source.
func New(c Config) *Source {
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	s := &Source{cfg: c, stores: c.Stores, resolved: newLRU[resolvedEntry](), failures: newLRU[time.Time]()}
	s.judged, s.buffers = newLRU[string](), noBuffers{}
	s.wrongChunks, _ = lru.New[storedChunk, time.Time](maxWrongChunks)
	s.accesses, _ = lru.New[accessKey, *access](maxAccesses) // fails only for a size of 0
	s.tasks.ctx, s.tasks.cancel = context.WithCancel(context.Background())
	return s
}

// newLRU returns a cache for facts about locations. One query or request finds each of them again.
func newLRU[V any]() *lru.Cache[int64, V] {
	c, err := lru.New[int64, V](10_000)
	if err != nil {
		panic(err) // the size is greater than 0
	}
	return c
}

// SetPeers comes before the first read on a node of a cluster.
func (s *Source) SetPeers(p Peers) { s.peers = p }

// Close cancels the first requests to stores and the probes that are still running, and waits for them.
func (s *Source) Close(ctx context.Context) error { return s.tasks.close(ctx) }

// Forget removes a location from the memory of this node.
func (s *Source) Forget(locationID int64) { s.resolved.Remove(locationID) }

// Uploader returns the node that received the upload of an object's image, or "" if it got its data in another way.
func (s *Source) Uploader(ctx context.Context, o chunk.Object) (node string, err error) {
	id, _, err := parseRef(o.Ref)
	if err != nil {
		return "", err
	}
	return s.cfg.Registry.UploadNode(ctx, id)
}
