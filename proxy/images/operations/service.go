package operations

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"glimpse/backends"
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

// Config configures a Service. Commands that only copy, check or clean up need neither Cache nor Hashing.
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

// Service uploads, downloads, copies and deletes images. Several goroutines may use it.
type Service struct {
	cfg      Config
	resolver *origin.Resolver
	reader   *origin.Reader
	stores   *origin.Stores
	twins    *twins.Guard
	series   *deletionSeries
	temp     *gate.Gate // for the parts in Config.TempDir

	conversions, earlyConversions *pause.Slots // see maxConversions

	commandMemory *semaphore.Weighted // see commandBuffers
	partBytes     atomic.Int64        // of the parts that all uploads are sending
	failedScrubs  atomic.Value        // of the last run of Scrub
}

// New returns a Service.
func New(c Config) (*Service, error) {
	c.LeaseRenew = cmp.Or(c.LeaseRenew, 20*time.Second)
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.HashAlgo != "sha256" && c.HashAlgo != "sha512" {
		return nil, fmt.Errorf("api.hashing_algorithm: %q is not sha256 or sha512", c.HashAlgo)
	}
	guard := twins.New(twins.Config{
		Registry: c.Registry, Stores: c.Stores, Resolver: c.Resolver, Remote: c.OpenRemote, NodeID: c.NodeID,
		Log: c.Log,
	})
	return &Service{
		cfg: c, twins: guard, resolver: c.Resolver, reader: c.Reader, stores: c.Stores, temp: gate.New(gate.Config{}),
		commandMemory: semaphore.NewWeighted(commandBuffers), series: newDeletionSeries(),
		conversions: pause.NewSlots(maxConversions, 1), earlyConversions: pause.NewSlots(maxConversions, 1),
	}, nil
}

// Quotas returns the quotas of the projects. It may be nil, which means no quotas.
func (s *Service) Quotas() *quota.Service { return s.cfg.Quotas }

// Stores returns the configured image stores.
func (s *Service) Stores() *origin.Stores { return s.stores }

// Share updates the access rights in stores with accounts of users: a Glance beside Glimpse reads with the rights of
// its users. It follows each upload, and changes of visibility, locations or members. Errors are only logged, because
// Glimpse does not need these rights.
func (s *Service) Share(ctx context.Context, m image.Image) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	for _, l := range m.Locations {
		st := s.stores.Of(l)
		if st == nil || st.ReadOnly {
			continue
		}
		t, ok := backends.AsTenantStore(st.Backend)
		if !ok {
			continue
		}
		everybody := m.Visibility == image.Public || m.Visibility == image.Community
		projects, err := s.readers(ctx, m, everybody)
		if err == nil {
			err = t.SetReaders(ctx, origin.Locator(m.ID, l), everybody, projects)
		}
		if err != nil {
			s.cfg.Log.WarnContext(ctx, "could not update the access rights of an image in the account of its owner", "image", m.ID, "store", st.ID, "error", err)
		}
	}
}

func (s *Service) readers(ctx context.Context, m image.Image, everybody bool) (projects []string, err error) {
	if everybody {
		return nil, nil
	}
	members, err := s.cfg.Registry.Members(ctx, m.ID)
	for _, member := range members {
		projects = append(projects, member.MemberID)
	}
	return projects, err
}
