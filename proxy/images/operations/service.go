package operations

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/signature"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"

	"golang.org/x/sync/semaphore"
)

// Cache is the part of the cache that this package uses.
type Cache interface {
	// Open reads a range of an object. It returns errors that are known before the first byte.
	Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error)
	// NewWriter returns a writer for the chunks of an upload.
	NewWriter(token string, memoryOnly bool) chunk.Writer
	// UploadQuota returns the number of buffers that all uploads may use together.
	UploadQuota() int
	// Drop forgets the chunks of an object.
	Drop(key chunk.Key)
}

// Registry records which data belongs to an image, and when this data may be deleted.
type Registry interface {
	LiveNodes(ctx context.Context) ([]registry.NodeRow, error)
	registry.Uploads
	registry.Twins
	registry.Staging
	registry.Manifests
	registry.DelayedDeletes
	registry.ServiceLeases
	quota.Updater
	Get(ctx context.Context, id string) (image.Image, error)
	Members(ctx context.Context, imageID string) ([]image.Member, error)
	UnheldImages(ctx context.Context, n int) (ids []string, held int, err error)
	RemoveHolds(ctx context.Context, imageID string) (image.Image, error)
}

// Config configures a Set. Commands that only copy, check or clean up need neither Cache nor Hashing.
type Config struct {
	Registry  Registry
	Resolver  *origin.Resolver
	Reader    *origin.Reader
	Stores    *origin.Stores
	Cache     Cache
	Buffers   origin.Buffers // for further parts of uploads; may be nil
	Hashing   *hashing.Service
	HashLimit *hashing.Limit
	Geometry  chunk.Geometry
	Limits    image.Limits
	HashAlgo  string // sha256 | sha512
	// HashAfterUpload makes an uploaded image active before its md5 and sha512 are known. The queue of
	// Hashing adds them.
	HashAfterUpload bool
	// RequireFormatMatch refuses an upload whose data does not have its disk_format.
	RequireFormatMatch bool
	// IgnoredGPTChecks are safety checks that a disk with a partition table may fail.
	IgnoredGPTChecks []string
	// Certificates are those of signed images; nil: signed images can't be uploaded.
	Certificates signature.Certificates
	Quotas       *quota.Service // nil: no quotas
	// CopyThroughCache makes copies and conversions of active images read through Cache, also from a store of this zone.
	CopyThroughCache bool
	// OpenRemote reaches the twins that only other nodes can open. nil: there are no other nodes.
	OpenRemote twins.OpenRemote
	// DelayedDelete keeps the data of deleted images until Scrub deletes it.
	DelayedDelete bool
	NodeID        string
	TempDir       string        // for the data of slow uploads; "": the folder of the system
	LeaseRenew    time.Duration // time between two renewals of an upload's lease; 0: 20 s
	Log           *slog.Logger  // nil: no log
}

// Set has all parts of this package. Several goroutines may use each part. Only the code that builds a node or a
// command needs the whole Set.
type Set struct {
	Downloader *Downloader
	Uploader   *Uploader
	Copier     *Copier
	Locations  *Locations
	Deleter    *Deleter
}

// New returns the connected parts.
func New(c Config) (*Set, error) {
	c.LeaseRenew = cmp.Or(c.LeaseRenew, 20*time.Second)
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.HashAlgo != "sha256" && c.HashAlgo != "sha512" {
		return nil, fmt.Errorf("api.hashing_algorithm: %q is not sha256 or sha512", c.HashAlgo)
	}
	p := &Set{}
	p.Downloader = &Downloader{
		registry: c.Registry, resolver: c.Resolver, cache: c.Cache, hashing: c.Hashing, geometry: c.Geometry,
	}
	p.Deleter = &Deleter{
		registry: c.Registry, resolver: c.Resolver, stores: c.Stores, cache: c.Cache,
		delayedDelete: c.DelayedDelete, nodeID: c.NodeID, log: c.Log,
		series: newDeletionSeries(),
		twins: twins.New(twins.Config{
			Registry: c.Registry, Stores: c.Stores, Resolver: c.Resolver, Remote: c.OpenRemote,
			NodeID: c.NodeID, Log: c.Log,
		}),
	}
	p.Locations = &Locations{
		deleter: p.Deleter, registry: c.Registry, stores: c.Stores, hashing: c.Hashing, limits: c.Limits,
		quotas: c.Quotas, log: c.Log,
	}
	p.Uploader = &Uploader{
		locations: p.Locations, deleter: p.Deleter, registry: c.Registry, resolver: c.Resolver, reader: c.Reader,
		stores: c.Stores, cache: c.Cache, buffers: c.Buffers, hashing: c.Hashing, hashLimit: c.HashLimit,
		geometry: c.Geometry, limits: c.Limits, hashAlgo: c.HashAlgo, hashAfterUpload: c.HashAfterUpload,
		requireFormatMatch: c.RequireFormatMatch, ignoredGPTChecks: c.IgnoredGPTChecks,
		certificates: c.Certificates, quotas: c.Quotas, nodeID: c.NodeID, tempDir: c.TempDir,
		leaseRenew: c.LeaseRenew, log: c.Log,
		temp: gate.New(gate.Config{}), commandMemory: semaphore.NewWeighted(commandBuffers),
		conversions: pause.NewSlots(maxConversions, 1), earlyConversions: pause.NewSlots(maxConversions, 1),
	}
	p.Copier = &Copier{
		uploader: p.Uploader, locations: p.Locations, registry: c.Registry, resolver: c.Resolver,
		reader: c.Reader, stores: c.Stores, cache: c.Cache, hashLimit: c.HashLimit, geometry: c.Geometry,
		limits: c.Limits, hashAlgo: c.HashAlgo, quotas: c.Quotas, copyThroughCache: c.CopyThroughCache,
		nodeID: c.NodeID, log: c.Log,
	}
	return p, nil
}
