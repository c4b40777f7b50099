package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cluster"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/api"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/services/auditing"
	"glimpse/proxy/upstream"
	"glimpse/registry"
	"glimpse/registry/periodic"

	"golang.org/x/sys/unix"
)

// forgetTimeout limits the time in which the other nodes drop wrong data.
const forgetTimeout = 10 * time.Second

// upstreamCache is a cache in front of another Image service, which has the images. New opens its parts in this order.
type upstreamCache struct {
	*Node
	service   *upstream.Service
	releasing sync.Mutex // held while the disk cache has another size; see releaseSpace
}

func (u *upstreamCache) openUpstream(context.Context) (err error) {
	copies := filepath.Join(u.config.DataDir, "upstream-images")
	if err := os.MkdirAll(copies, 0o750); err != nil {
		return err
	}
	own := upstream.Config{
		NodeID: u.id, Geometry: u.settings.Geometry, Folder: copies, IsFolderSick: u.isDataFolderSick, ReleaseSpace: u.releaseSpace,
		OnRead: u.metrics.countUpstreamBytes, Log: u.log, History: u.activity.History,
		OnForward: func(n int) { u.metrics.forwarded.Add(int64(n)) },
		MinFree:   func() float64 { return float64(u.reloader.latest.Load().Cache.Disk.MinFree) },
	}
	own.OpenCached = func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		return u.reads.client.OpenResident(ctx, o, off, n, func(int) bool { return false })
	}
	if u.cluster != nil {
		own.Peers = upstreamPeers{u.cluster}
	}
	if u.service, err = openUpstream(u.config, own); err != nil {
		return err
	}
	u.onClose(func(context.Context) error { u.service.Close(); return nil })
	return nil
}

// openUpstream deletes the copies of images in u.Folder, unless hosts hold them. So only the node may name its folder, and a
// check passes "".
func openUpstream(c config.Config, u upstream.Config) (*upstream.Service, error) {
	//mutate:replace TestNodeInFrontAsksAsOftenAsConfigured CAFile: c.Registry.CAFile => Insecure: true
	transport, err := identity.NewTransport(identity.KeystoneConfig{CAFile: c.Registry.CAFile})
	if err != nil {
		return nil, fmt.Errorf("registry.ca_file: %w", err)
	}
	transport.MaxConnsPerHost, transport.DisableCompression, transport.ForceAttemptHTTP2 = 0, true, false
	u.URL, u.Transport = c.Registry.Upstream, transport
	//mutate:replace TestNodeInFrontAsksAsOftenAsConfigured c.Registry.MaxStaleness => time.Hour
	//mutate:replace TestNodeInFrontAsksAsOftenAsConfigured c.Registry.OutageGrace => time.Hour
	u.MaxStaleness, u.OutageGrace = c.Registry.MaxStaleness, c.Registry.OutageGrace
	s, err := upstream.New(u)
	if err != nil {
		return nil, fmt.Errorf("registry.url: %w", err)
	}
	return s, nil
}

func (u *upstreamCache) openCache(ctx context.Context) error {
	images := imageData{Source: u.service.Readers, Peers: u, CountedStores: []string{upstreamStore}}
	if err := u.Node.openCache(ctx, images); err != nil {
		return err
	}
	u.service.Cached.Bind(u.reads)
	u.cluster.handle(transport.CallUpstream, u.service.Answer)
	u.opsRoutes = append(u.opsRoutes, u.registerCachedImages)
	return nil
}

func (u *upstreamCache) openAPI(ctx context.Context) error {
	c := u.config
	auth, err := openAuth(ctx, c, u.log)
	if err != nil {
		return err
	}
	u.health.database, u.health.registry = u.service.Client.Reachable, "the Image service in registry.url"
	u.health.upstreamFault = u.service.Client.Fault
	// A node steps aside only if the service answers most other nodes. Then the service is not busy.
	u.health.mayBeBusy = func() bool { return u.service.Client.IsSilent() && u.aside.reason() == "" }
	u.service.Client.StartCheck()
	u.aside.checkUpstream = u.service.Client.Check
	if c.Auth.Mode == "none" { // the service names its Keystone
		k := keystoneConfig(c.Auth.Keystone, u.log)
		k.CAFile = cmp.Or(k.CAFile, c.Registry.CAFile)
		auth = u.service.Client.Authenticator(k)
	}
	u.watchKeystone(auth)
	cfg, err := u.newAPIConfig(ctx, auth)
	if err != nil {
		return err
	}
	cfg.Upstream, cfg.Disks, cfg.Members = u.service, u.service.Disks, u.db.Images // no image has members
	cfg.HostGuard = apiHostGuard(c)
	u.proxy, err = api.New(cfg)
	return err
}

func (u *upstreamCache) addServices(context.Context) error {
	u.cache.Retain(nil) // this node has no pins, but the cache may remember those of a start with a database
	pruner := prunerServices(u.cache, func(context.Context) {})
	u.work.repeated = slices.Concat([]periodic.Service{purger(u.db)}, u.auditServices(), pruner, idleServices(u.config))
	// Dashboards expect the metrics of the parts that this node lacks.
	u.metrics.registerCache(u.cache, new(hashing.Service))
	u.metrics.registerImporter(new(importing.Service))
	u.metrics.registerStoreAuditor(new(auditing.Auditor))
	return nil
}

// idleServices returns the services whose work the other Image service does. Scripts and alerts of operators name them for
// all nodes.
func idleServices(c config.Config) (all []periodic.Service) {
	names := []string{"updater"}
	if c.Node.Role != "client" {
		names = append(names, "hash-queue", "import-queue", "keeper", "reaper", "scrubber", "sweeper")
		if c.Audit.StorePeriod > 0 {
			names = append(names, "store-auditor")
		}
	}
	for _, name := range names {
		all = append(all, periodic.Service{Name: name, Interval: reapInterval, Pass: func(context.Context) (r registry.Report, err error) { return r, nil }})
	}
	return all
}

// OpenRange answers another node.
func (u *upstreamCache) OpenRange(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	if q.Owner == cluster.Reader {
		return u.service.Copies.OpenCopy(ctx, q.Object, off, n)
	}
	return u.cluster.router.Serve(ctx, q, off, n)
}

// Stat refuses a request that only nodes with a database send.
func (u *upstreamCache) Stat(_ context.Context, o chunk.Object) (chunk.Object, error) {
	return o, chunk.ErrUnresolved
}

// Drop forgets the data of an image that another node has found to be wrong.
func (u *upstreamCache) Drop(_ context.Context, imageID string, _ bool) error {
	u.service.Cached.Forget(imageID)
	return nil
}

type upstreamPeers struct{ cl *clusterNode }

// Coordinators returns the nodes that would own an object with the id of the image.
func (p upstreamPeers) Coordinators(imageID string) (ids []string) {
	const most = 3
	for _, n := range p.cl.members.Placement().HomeCandidates(chunk.Key("reader:"+imageID), 0, most, "") {
		ids = append(ids, n.ID)
	}
	return ids
}

func (p upstreamPeers) Others() []string { return p.cl.Others() }

func (p upstreamPeers) Ask(ctx context.Context, node string, question []byte) ([]byte, error) {
	return p.cl.ask(ctx, node, transport.CallUpstream, question)
}

func (p upstreamPeers) OpenCopy(ctx context.Context, node string, o chunk.Object, off, length int64) (chunk.Stream, error) {
	n, err := p.cl.node(node)
	if err != nil {
		return nil, err
	}
	return p.cl.peers.OpenRange(ctx, n, p.cl.router.NewReaderRequest(o), off, length)
}

func (p upstreamPeers) Forget(ctx context.Context, imageID string) {
	ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, id := range p.Others() {
		all.Go(func() {
			if n, err := p.cl.node(id); err == nil {
				_ = p.cl.peers.Drop(ctx, n, imageID, false) // a node without an answer finds the wrong chunks later
			}
		})
	}
	all.Wait()
}

// releaseSpace makes the disk cache smaller, by at most half, while a temporary copy of an image needs the space.
func (u *upstreamCache) releaseSpace(ctx context.Context, bytes int64) {
	used := u.cache.Stats().DiskBytes
	if bytes > used/2 || !u.dataFolder.cacheSharesDisk {
		return
	}
	u.releasing.Lock()
	defer u.releasing.Unlock()
	u.cache.SetDiskLimits(disk.Limits{Size: used - bytes})
	evicted, err := u.cache.Prune(ctx)
	u.cache.SetDiskLimits(diskLimits(u.reloader.latest.Load().Cache.Disk))
	if err == nil {
		u.log.InfoContext(ctx, "the disk cache has released space for the temporary copy of an image", "chunks", evicted)
	}
}

func onSameFileSystem(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// registerCachedImages adds the requests of glimpse cache list and remove to the operator API. They apply to this node only.
func (u *upstreamCache) registerCachedImages(mux *http.ServeMux) {
	mux.HandleFunc("GET "+opsapi.CachedImagesPath, func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, u.service.Cached.CachedImages(), nil)
	})
	mux.HandleFunc("POST "+opsapi.CachedImagesPath, func(w http.ResponseWriter, r *http.Request) {
		if rejectForeignRequest(w, r) {
			return
		}
		var ids, missing []string
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&ids)
		for _, id := range ids {
			if !u.service.Cached.RemoveCached(id) && id != "" {
				missing = append(missing, id)
			}
		}
		writeJSON(w, missing, err)
	})
}
