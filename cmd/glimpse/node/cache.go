package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"time"

	"glimpse/cachestore"
	"glimpse/cachestore/auditing"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cluster"
	"glimpse/cluster/rebalancing"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/memlimit"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/base/vfs"
	"glimpse/registry/periodic"
)

// imageData tells the cache and the cluster what they need to know about the images. Each kind of node has its own. The
// optional functions are described in the packages cachestore, routing and rebalancing.
type imageData struct {
	Source chunk.Source         // has the data that no node has cached
	Peers  transport.LocalCache // answers other nodes; only used in a cluster
	// ToLocalObject returns false for data that nobody reads any more. nil: all cached data is in use.
	ToLocalObject func(ctx context.Context, o chunk.Object) (_ chunk.Object, inUse bool)
	OnRead        func(o chunk.Object) // called for each read by a client; may be nil

	CountedStores []string // stores whose bytes the status page shows

	// For new uploads, which their owners fetch from the nodes that received them.
	Uploader   func(ctx context.Context, o chunk.Object) (node string, err error)
	FindObject func(ctx context.Context, imageID string) (chunk.Object, error)
	WasRemoved func(o chunk.Object) bool

	Manifests    cachestore.Manifests
	OnFetched    func(o chunk.Object, index int)
	OnWrongChunk func(o chunk.Object)
	SpareStreams func(ctx context.Context, o chunk.Object) (streams int, isThrottled bool)
	StoreOf      func(o chunk.Object) string
	Pinned       func() []cluster.Extent
	LocalStores  []string                                                   // only this node can read them
	Report       func(ctx context.Context, question []byte) ([]byte, error) // answers questions about the cached images; nil: nobody asks
}

// openCache opens the cache, and connects its levels with each other, with other nodes and with the source.
func (n *Node) openCache(ctx context.Context, images imageData) (err error) {
	c, g, limits := n.config.Cache, n.settings.Geometry, diskLimits(n.config.Cache.Disk)
	if n.config.IsSet("cache.read_ahead") || n.config.IsSet("cache.fill_streams") {
		images.SpareStreams = nil // the operator has chosen the amount
	}
	n.cache, err = cachestore.Open(ctx, cachestore.Config{
		Geometry: g, Memory: int64(c.Memory.Size),
		Disk: disk.Config{
			Path: c.Disk.Path, Size: limits.Size, MinFree: limits.MinFree, HighMark: limits.HighMark, LowMark: limits.LowMark,
			FS: vfs.OS{}, Log: n.log, Geometry: g,
		},
		//mutate:replace TestLaterDamageOfDiskCacheReachesNoClient c.Verify == "once" => true
		VerifyOnce: c.Verify == "once", ReadAhead: c.ReadAhead, FetchStreams: c.FillStreams,
		SpareStreams: images.SpareStreams, OwnFolder: images.Source,
		Manifests: images.Manifests, OnFetched: images.OnFetched, OnWrongChunk: images.OnWrongChunk, FetchContext: n.tracer.FetchContext(), Log: n.log,
		//mutate:replace cmd/glimpse/commands.TestTransfersExplainDownloadsAndUploads n.trackFetches(images.StoreOf) => nil
		TrackFetch: n.trackFetches(images.StoreOf),
	})
	if errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("cache.disk.path: %s is not a folder", c.Disk.Path)
	}
	if err != nil {
		return err
	}
	n.compareDisks()
	n.applyMemoryPlan(ctx, c)
	n.reads = clientCache{Store: n.cache, images: images}
	if n.cluster == nil {
		home := n.cache.NewLevel("home", images.Source)
		n.reads.client = n.cache.NewLevel("client", n.cache.NewLevel("zone", home))
	} else {
		if err := n.cluster.openTransport(ctx, n, images); err != nil {
			return errors.Join(err, n.cache.Close(ctx))
		}
		n.reads.client = n.cluster.newLevels(n.cache, rebalancing.Config{
			Geometry: g, ToLocalObject: images.ToLocalObject, Pinned: images.Pinned, RoomForCopies: n.cacheSpace.roomForCopies, Log: n.log,
		})
	}
	n.onClose(n.cache.Close)
	n.metrics.registerCluster(n.cluster)
	return nil
}

// clientCache is the cache as clients see it: reads begin at the client level.
type clientCache struct {
	*cachestore.Store
	client *cachestore.Level
	images imageData
}

func (c clientCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	if c.images.OnRead != nil {
		c.images.OnRead(o)
	}
	return c.client.Open(ctx, o, off, n)
}

// Restore repairs a chunk for the auditor, as if a client read it. It does not fetch data that is no longer in use.
func (c clientCache) Restore(ctx context.Context, o chunk.Object, index int) (bool, error) {
	if c.images.ToLocalObject != nil {
		if _, inUse := c.images.ToLocalObject(ctx, o); !inUse {
			return false, nil
		}
	}
	restored, err := c.client.Restore(ctx, o, index)
	if errors.Is(err, chunk.ErrNotFound) || errors.Is(err, chunk.ErrChanged) {
		return false, nil
	}
	return restored, err
}

// pruneInterval is the time after which the pruner notices that others fill the file system. The cache itself wakes it.
const pruneInterval = 5 * time.Second

func diskLimits(c config.DiskCache) disk.Limits {
	return disk.Limits{Size: int64(c.Size), MinFree: float64(c.MinFree), HighMark: float64(c.HighMark), LowMark: float64(c.LowMark)}
}

// prunerServices returns the service that keeps a part of the disk cache free, if there is a disk cache.
func prunerServices(cache *cachestore.Store, waitForPins func(context.Context)) []periodic.Service {
	if cache.PruneRequests() == nil {
		return nil
	}
	return []periodic.Service{{Name: "pruner", Interval: pruneInterval, Wake: cache.PruneRequests(), Pass: func(ctx context.Context) (registry.Report, error) {
		waitForPins(ctx)
		evicted, err := cache.Prune(ctx)
		return registry.Report{Seen: evicted, Done: evicted}, err
	}}}
}

// prepareCacheSize checks the cache sizes of a configuration. The returned function applies them.
func (n *Node) prepareCacheSize(ctx context.Context, next config.Config) (func(), error) {
	_, err := memlimit.HeapLimit(next.Cache.Memory.Size)
	if err := errors.Join(err, n.checkParts(int64(next.Cache.Memory.Size))); err != nil {
		return nil, err
	}
	return func() {
		n.applyMemoryPlan(ctx, next.Cache)
		n.cache.SetDiskLimits(diskLimits(next.Cache.Disk))
		n.announceWeight(ctx, next.Cache)
	}, nil
}

// cacheVerification lets operators verify the whole cache. The auditor does it, within its limits.
type cacheVerification struct {
	auditor *auditing.Auditor // nil: disabled
	runner  *periodic.Runner
}

// registerHandlers adds the requests of glimpse cache verify to the operator API.
func (v cacheVerification) registerHandlers(mux *http.ServeMux) {
	handleCommand(mux, opsapi.VerificationPath, func(ctx context.Context, _ struct{}) (any, error) { return v.start(ctx) })
	mux.HandleFunc("GET "+opsapi.VerificationPath, func(w http.ResponseWriter, _ *http.Request) {
		if v.auditor == nil {
			writeJSON(w, auditing.Progress{}, nil)
			return
		}
		writeJSON(w, v.auditor.FullAudit(), nil)
	})
}

// start does not wait for the end.
func (v cacheVerification) start(ctx context.Context) (auditing.Progress, error) {
	if v.auditor == nil {
		return auditing.Progress{}, errors.New("the configuration of the node disables the auditor; set audit.cache_period")
	}
	v.auditor.RequestFullAudit()
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if err := v.runner.RunNow(ended, "auditor"); err != nil {
		v.auditor.CancelFullAudit()
		return auditing.Progress{}, err
	}
	return v.auditor.FullAudit(), nil
}
