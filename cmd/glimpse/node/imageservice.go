package node

import (
	"context"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"uuid"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/api"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/hashing/spool"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/auditing"
	"glimpse/proxy/services/caching"
	"glimpse/proxy/upstream"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/vfs"
	"glimpse/registry/periodic"
)

// imageService is a node with a database: a complete Image service. New opens its parts in this order.
type imageService struct {
	*Node
	records  *registry.RecordCache // has leases
	registry registry.Registry     // writes through it end the leases of all nodes
	disks    *registry.CachedDisks

	imageStores *origin.Stores

	hashLimit *hashing.Limit
	hasher    *hashing.Service
	quotas    *quota.Service // nil: no quotas
	admin     *storage.Admin // the same operations, for glimpse doctor
	caching   *caching.Service
	deleteKey func(context.Context, uuid.UUID, secret.Text) error // see api.Config
}

func (s *imageService) openRecords(context.Context) error {
	//mutate:replace TestChangeByGlanceEndsAccessAfterMaxStaleness s.config.Registry.MaxStaleness => 1 << 40
	c := registry.RecordCacheConfig{MaxStaleness: s.config.Registry.MaxStaleness, OutageGrace: s.config.Registry.OutageGrace, OnStale: s.metrics.observeStale}
	db := s.delegate.Wrap(s.db.Registry)
	s.disks = registry.NewCachedDisks(db, c)
	c.Cluster, c.Log = s.cluster.leaseConfig(s.id, s.config, s.log), s.log
	if c.Cluster != nil {
		//mutate:delete TestUploadWaitsForNoNodeOfAnotherZone
		c.Cluster.MayFetchUpload = s.mayFetchUpload
	}
	if s.saved != nil {
		c.Saved = s.saved
	}
	s.records = registry.NewRecordCache(db, c)
	s.registry = s.records.WithInvalidation(db)
	s.onClose(func(context.Context) error { s.disks.Close(); s.records.Close(); return nil })
	s.inBackground(func(ctx context.Context) {
		diagnosis.LogMissingStores(ctx, s.config, s.db.Inventory, s.db.Nodes, s.log)
	})
	return nil
}

func (s *imageService) openStores(ctx context.Context) (err error) {
	p := storage.Process{
		Config: s.config, Log: s.log, DB: s.db, NodeID: s.id, Settings: s.settings, OnClose: s.onClose,
		Background: s.inBackground, Saved: s.saved,
		Observe: func(id string, store backends.Store) backends.Store {
			return s.tracer.Store(id, backends.Observe(store, s.metrics.observeStore(id)))
		},
	}
	if cl := s.cluster; cl != nil {
		p.Members = lazyMembers{cl}
		p.SendRate = &s.sendRate
		p.DialWorker = func(ctx context.Context, n placement.Node) (net.Conn, error) {
			return cl.peers.OpenStoreWork(ctx, n, "")
		}
	}
	if s.stores, err = storage.Open(ctx, p); err != nil {
		return err
	}
	s.metrics.reg.MustRegister(collector(s.sendStoreMetrics))
	s.health.stores, s.imageStores = s.stores.Verdicts, s.stores.Index()
	if s.cluster != nil {
		s.cluster.files = newOwnFiles(s.Node, s.imageStores)
	}
	s.origin = s.stores.OpenOrigin(origin.Config{
		//mutate:replace TestServicesDeleteOnlyDataWithoutAUse registry.WithHeldImages(s.records, s.disks) => s.records
		Registry: s.forDownloads(), Images: registry.WithHeldImages(s.records, s.disks), StatByCoordinator: s.cluster.statByCoordinator(),
		//mutate:replace TestDamageThatAClientFindsIsRepairedAtOnce OnMissing: s.storeAuditor.reportMissing, =>
		IsRunning: s.cluster.isRunning, OnMissing: s.storeAuditor.reportMissing, Log: s.log,
		//mutate:replace TestNodeNoticesZoneThatLeaves HasNodes: s.hasNodes, =>
		IsZoneRunning: s.cluster.isZoneRunning, HasNodes: s.hasNodes,
	})
	s.aside.store = s.origin.Health.NewStoreProbe(s.db.Inventory.NewestLocations)
	return nil
}

func (s *imageService) openCache(ctx context.Context) error {
	var ids []string
	for _, st := range s.stores.All() {
		ids = append(ids, st.ID)
	}
	err := s.Node.openCache(ctx, imageData{
		//mutate:replace TestDamageThatAClientFindsIsRepairedAtOnce Manifests: s.origin.Resolver, =>
		Manifests: s.origin.Resolver, Source: s.origin.Reader, SpareStreams: s.origin.Reader.SpareStreams, Peers: s,
		StoreOf: s.origin.Resolver.StoreOf, LocalStores: s.origin.Resolver.Reach().LocalStores, CountedStores: ids,
		Uploader: s.origin.Resolver.Uploader, FindObject: s.origin.Resolver.FindObject,
		ToLocalObject: s.toLocalObject, Pinned: s.pinnedCopies,
		// These functions are called only after New has opened the other parts.
		Report:     func(ctx context.Context, question []byte) ([]byte, error) { return s.caching.Answer(ctx, question) },
		WasRemoved: func(o chunk.Object) bool { return s.caching.WasRemoved(o) },
		OnRead:     func(o chunk.Object) { s.caching.CountRead(o.Key) },
		//mutate:replace TestDamageThatAClientFindsIsRepairedAtOnce OnWrongChunk: s.storeAuditor.report, =>
		OnFetched: func(o chunk.Object, index int) { s.hasher.ChunkFetched(o, index) }, OnWrongChunk: s.storeAuditor.report,
	})
	if err != nil {
		return err
	}
	if s.cluster != nil {
		s.cluster.server.HandleReadAhead(s.readAhead)
	}
	s.origin.Resolver.SetLoadManifest(s.cache.LoadManifest)
	s.origin.Reader.SetBuffers(s.cache)
	if s.cluster != nil {
		s.origin.SetPeers(s.cluster.router)
	}
	s.onClose(s.origin.Close)
	// The node may have cached data before it got the database.
	s.inBackground(func(ctx context.Context) {
		if n := upstream.Adopt(ctx, s.reads, s.settings.Geometry, s.db.Images, s.origin.Resolver); n > 0 {
			s.log.InfoContext(ctx, "images that were cached without the database stay in the cache", "images", n)
		}
	})
	return nil
}

func (s *imageService) openOperations(ctx context.Context) error {
	c, g := s.config, s.settings.Geometry
	s.hashLimit = hashing.NewLimit(runtime.GOMAXPROCS(0))
	s.storeAuditor.marked = make(chan struct{}, 1)
	s.hasher = hashing.New(hashing.Config{
		Registry: s.registry, Resolver: s.origin.Resolver, Reader: s.origin.Reader,
		Stores: s.imageStores, Cache: s.reads, Limit: s.hashLimit, Geometry: g,
		HashAlgo: c.API.HashingAlgorithm, Clustered: c.IsClustered(), Spool: spool.New(vfs.OS{}, filepath.Join(c.DataDir, "unsaved-hashes"), unsavedLimit), Log: s.log,
		TellNodes: s.tellRejection, OnMark: s.storeAuditor.reportMark,
	})
	s.questions[rejectionTopic] = s.hasher.Answer
	s.onClose(s.hasher.Close)
	s.metrics.registerCache(s.cache, s.hasher)
	keys, err := openKeyManager(c, s.log)
	if err != nil {
		return err
	}
	if keys != nil {
		s.onClose(func(context.Context) error { keys.HTTP.CloseIdleConnections(); return nil })
		//mutate:delete TestKeyOfImageIsDeletedWithTokenOfUser
		s.deleteKey = keys.DeleteKey
	}
	certificates, err := openCertificates(c, keys)
	if err != nil {
		return err
	}
	if s.quotas, err = openQuotas(s.Node, s.registry); err != nil {
		return err
	}
	s.operations, s.admin, err = s.stores.OpenOperations(operations.Config{
		Registry: s.registry, Cache: s.reads, Hashing: s.hasher, HashLimit: s.hashLimit, HashAfterUpload: c.API.HashAfterUpload,
		//mutate:replace TestDataOfDeletedImageStaysAsConfigured c.API.DelayedDelete => false
		Certificates: certificates, Quotas: s.quotas, DelayedDelete: c.API.DelayedDelete,
		TempDir: c.DataDir, Log: s.log,
		Buffers: s.cache,
	})
	if err != nil {
		return err
	}
	var peers caching.Peers
	if s.cluster != nil {
		peers = s.cluster
	}
	s.caching = caching.New(caching.Config{
		Registry: s.db.Caches, Images: s.registry, Downloader: s.operations.Downloader,
		Cache: s.cache, Geometry: g, NodeID: s.id, NodeName: c.NodeName(), Zone: c.Node.Zone, Peers: peers,
		Owns: s.cluster.ownsExtent(), KeepsCopy: s.cluster.keepsCopy(), API: apiAddress(s.cluster, c), StatisticsFile: filepath.Join(c.DataDir, "cache-statistics"), Log: s.log,
	})
	if err := s.caching.Start(ctx); err != nil && s.offline == nil { // see completeStart
		return err
	}
	s.opsRoutes = append(s.opsRoutes, cacheCommands{s.caching}.registerHandlers)
	s.work.registered = append(s.work.registered, func(ctx context.Context, r *periodic.Runner) func() {
		return s.caching.Register(ctx, r, c.Node.Role != "client")
	})
	return s.operations.Uploader.CheckParts()
}

func (s *imageService) openAPI(ctx context.Context) error {
	auth, err := openAuth(ctx, s.config, s.log)
	if err != nil {
		return err
	}
	if k, ok := auth.(*identity.KeystoneAuth); ok {
		s.health.keystone = k
		s.watchKeystone(k)
	}
	s.inBackground(s.shareStoreAccounts)
	cfg, err := s.newAPIConfig(ctx, auth)
	if err != nil {
		return err
	}
	if s.importer, err = openImporter(s); err != nil {
		return err
	}
	cfg.Images, cfg.Tags, cfg.Members = s.tracer.Images(s.records), s.registry, s.forDownloads()
	cfg.Metadefs, cfg.Caches, cfg.Disks = s.db.Metadefs, allCaches{s.db.Caches, s.caching}, s.disks
	cfg.Downloader, cfg.Uploader = s.operations.Downloader, s.operations.Uploader
	cfg.Locations, cfg.Deleter = s.operations.Locations, s.operations.Deleter
	cfg.Stores, cfg.Quotas = s.imageStores, s.quotas
	cfg.Import, cfg.Tasks, cfg.DeleteKey = s.importer, s.registry, s.deleteKey
	//mutate:replace TestTokenOfUserReachesOnlyConfiguredGlance s.config.Import.GlanceURLs => nil
	cfg.HostGuard, cfg.GlanceURLs = apiHostGuard(s.config), s.config.Import.GlanceURLs
	if cfg.GlanceClient, err = glanceClient(s.Node); err != nil {
		return err
	}
	if cfg.Properties, err = openImageSchema(s.config.API.ImageSchemaFile); err != nil {
		return err
	}
	s.imageSchema = cfg.Properties
	if s.cluster != nil {
		//mutate:delete cmd/tests/systest/cluster.TestOtherNodeRefusesRestOfRefusedUpload
		cfg.Peers = upstreamPeers{s.cluster}
	}
	if s.proxy, err = api.New(cfg); err != nil {
		return err
	}
	s.cluster.handle(transport.CallUpstream, s.proxy.Answer)
	return nil
}

// allCaches are the caches of all nodes.
type allCaches struct {
	registry.ImageCaches
	*caching.Service
}

func (s *imageService) addServices(context.Context) error {
	s.reaper = &registry.Reaper{
		Uploads: s.registry, Deleter: s.operations.Deleter, Log: s.log, Access: s.origin.Resolver.Reach(),
	}
	s.work.repeated = slices.Concat(
		maintenanceServices(s.config, s.db, s.stores.ReaperPass(s.reaper), s.operations.Deleter),
		s.auditServices(), hashingServices(s.config, s.hasher),
		s.storeAuditor.services(s.Node, auditing.Config{
			Registry: s.registry, Resolver: s.origin.Resolver, Reader: s.origin.Reader,
			Stores: s.imageStores, Copier: s.operations.Copier, Hashing: s.hasher, HashLimit: s.hashLimit,
			Cache: s.reads.client, Geometry: s.settings.Geometry, NodeID: s.id, Log: s.log, Audits: s.db.Audits,
		}),
		prunerServices(s.cache, s.caching.WaitForPins),
	)
	if s.config.Node.Role != "client" {
		s.work.repeated = append(s.work.repeated, s.keeping.Keeper())
	}
	return nil
}

// OpenRange answers another node.
func (s *imageService) OpenRange(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	if q.Owner == cluster.Reader {
		return s.origin.Reader.OpenForPeer(ctx, q.Object, off, n)
	}
	if s.cluster.router.Declines(q) {
		return nil, chunk.ErrUnresolved
	}
	q.Object = s.origin.Resolver.ToLocalObject(ctx, q.Object)
	return s.cluster.router.Serve(ctx, q, off, n)
}

// readAhead answers another node.
func (s *imageService) readAhead(ctx context.Context, q cluster.Request, off, n int64) (chunk.Ahead, error) {
	if s.cluster.router.Declines(q) {
		return chunk.Ahead{}, nil
	}
	q.Object = s.origin.Resolver.ToLocalObject(ctx, q.Object)
	return s.cluster.router.ServeAhead(ctx, q, off, n)
}

// Stat answers another node.
func (s *imageService) Stat(ctx context.Context, o chunk.Object) (chunk.Object, error) {
	return s.origin.Resolver.Stat(ctx, o)
}

// Drop forgets a record that another node has changed.
func (s *imageService) Drop(ctx context.Context, imageID string, uploaded bool) error {
	s.records.Invalidate(imageID)
	if uploaded {
		s.cluster.uploadFetcher.Add(imageID)
	}
	//mutate:true TestSiteStartsWithoutItsDatabase
	if s.saved == nil {
		return nil
	}
	return s.saved.Invalidate(ctx, imageID)
}

// toLocalObject converts objects of other nodes. Those that the cache API has removed are no longer in use.
func (s *imageService) toLocalObject(ctx context.Context, o chunk.Object) (chunk.Object, bool) {
	return s.origin.Resolver.ToLocalObject(ctx, o), !s.caching.WasRemoved(o) && s.origin.Resolver.IsCurrent(ctx, o)
}

// pinnedCopies returns the extents of pinned images of which this node keeps the second copy.
func (s *imageService) pinnedCopies() (extents []cluster.Extent) {
	for _, p := range s.caching.PinnedCopies() {
		for _, e := range p.Extents {
			extents = append(extents, cluster.Extent{Object: p.Object, Index: e})
		}
	}
	return extents
}
