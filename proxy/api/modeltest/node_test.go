package modeltest

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testingT is implemented by *testing.T and *rapid.T.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
	Logf(format string, args ...any)
}

// options configure a node.
type options struct {
	File        bool  // true: a folder instead of the in-memory store
	StoreRaw    bool  // true: the store keeps raw disks
	Chunk       int64 // bytes
	Slabs       int
	Disk        int64 // bytes; 0: no disk cache
	DiskIsSmall bool  // true: the file system is not larger than the disk cache
	MemoryOnly  bool
	Once        bool // cache.verify: once
	Share       string
	ReadAhead   int
	Streams     int
	Staleness   time.Duration
}

var defaultOptions = options{Chunk: 4 << 10, Slabs: 8, Disk: 1 << 20, Share: "verified", ReadAhead: 2, Streams: 2, Staleness: time.Hour}

const uploadLease = time.Minute

// node contains the parts of a node and the resources that survive a restart.
type node struct {
	t       testingT
	options options
	faults  *faults

	// These fields survive a crash.
	dir        string
	registry   sqltest.Joined // without faults
	store      backends.Store // without faults
	filesystem *memfs.FS
	disk       *faultfs.FS

	leases *registry.RecordCache
	writes registry.Registry
	source *origin.Parts
	ops    *operations.Set
	hasher *hashing.Service
	cache  *cachestore.Store
	client *cachestore.Level
	reaper *registry.Reaper

	learned, evicted, diskFaults int      // counters of the stopped nodes
	glanceObjects                sync.Map // URLs of the objects that writeObject has written
}

// newNode starts a node with an empty registry and store.
func newNode(t testingT, dir string, o options) *node {
	n := &node{t: t, options: o, faults: newFaults(), dir: dir, store: mem.New("m")}
	testkit.Must(t, sqltest.CreateDatabase(n.databasePath()))
	n.openRegistry()
	if o.File {
		s, err := file.Open(context.Background(), file.Config{Folders: []file.Folder{{Path: n.imageFolder()}}})
		testkit.Must(t, err)
		n.store = s
	}
	size := int64(0)
	if o.DiskIsSmall {
		size = o.Disk
	}
	n.filesystem = memfs.New(size)
	n.start()
	return n
}

func (n *node) databasePath() string { return filepath.Join(n.dir, "registry.db") }
func (n *node) imageFolder() string  { return filepath.Join(n.dir, "images") }

func (n *node) openRegistry() {
	db, err := sqlstore.Open(context.Background(), sqlstore.Config{URL: "sqlite:" + n.databasePath(), UploadLease: uploadLease, MaxOpenConns: 4})
	testkit.Must(n.t, err)
	n.registry = sqltest.JoinParts(db)
}

// start builds a node in the same way as cmd/glimpse/node.
func (n *node) start() {
	n.t.Helper()
	reached := faultyRegistry{n.registry, n.faults}
	n.leases = registry.NewRecordCache(reached, registry.RecordCacheConfig{MaxStaleness: n.options.Staleness})
	n.writes = n.leases.WithInvalidation(reached)
	g := chunk.Geometry{ChunkSize: n.options.Chunk, ChunksPerExtent: 2}
	kind := "mem"
	if n.options.File {
		kind = "file"
	}
	store := faultyStore{n.store, n.faults, func(at backends.Locator) bool { _, ok := n.glanceObjects.Load(at.Reveal()); return ok }}
	stores, err := origin.NewStores([]origin.Store{{ID: "main", Type: kind, MemoryOnly: n.options.MemoryOnly, Unshared: n.options.File, StoreRaw: n.options.StoreRaw, Backend: store}}, "main", false)
	testkit.Must(n.t, err)
	n.source = origin.New(origin.Config{
		Registry: n.writes, Images: n.leases, Stores: stores, NodeID: "n1", Secret: []byte("secret"), Share: n.options.Share, Geometry: g,
	})
	limit := hashing.NewLimit(2)
	n.hasher = hashing.New(hashing.Config{
		Registry: n.writes, Resolver: n.source.Resolver, Reader: n.source.Reader,
		Stores: stores, Cache: n, Limit: limit, Geometry: g, HashAlgo: "sha512", LeaseTime: 3 * time.Hour,
	})
	svc, err := operations.New(operations.Config{
		Registry: n.writes, Resolver: n.source.Resolver, Reader: n.source.Reader,
		Stores: stores, Cache: n, Hashing: n.hasher, HashLimit: limit, Geometry: g, Limits: image.DefaultLimits(),
		HashAlgo: "sha512", RequireFormatMatch: true, NodeID: "n1", LeaseRenew: time.Hour,
	})
	testkit.Must(n.t, err)
	n.disk = faultfs.New(n.filesystem)
	c := cachestore.Config{
		Geometry: g, Memory: int64(n.options.Slabs) * n.options.Chunk, VerifyOnce: n.options.Once, ReadAhead: n.options.ReadAhead, FetchStreams: n.options.Streams,
		Manifests: n.source.Resolver, OnFetched: n.hasher.ChunkFetched,
	}
	if n.options.Disk > 0 {
		c.Disk = disk.Config{Path: "/cache", Size: n.options.Disk, FS: n.disk}
	}
	cache, err := cachestore.Open(context.Background(), c)
	testkit.Must(n.t, err)
	n.ops, n.cache = svc, cache
	n.client = cache.NewLevel("client", cache.NewLevel("zone", cache.NewLevel("home", n.source.Reader)))
	n.reaper = &registry.Reaper{Uploads: n.writes, Deleter: svc.Deleter, Log: slog.New(slog.DiscardHandler)}
}

// These methods implement the cache interface of package operations.

func (n *node) Open(ctx context.Context, o chunk.Object, off, k int64) (chunk.Body, error) {
	return n.client.Open(ctx, o, off, k)
}

func (n *node) NewWriter(token string, memoryOnly bool) chunk.Writer {
	return n.cache.NewWriter(token, memoryOnly)
}

func (n *node) Peek(ctx context.Context, o chunk.Object, index int, fn func([]byte) error) (bool, error) {
	return n.cache.Peek(ctx, o, index, fn)
}

func (n *node) Digests(key chunk.Key, count int) iter.Seq2[int, chunk.Segment] {
	return n.cache.Digests(key, count)
}

func (n *node) UploadQuota() int                       { return n.cache.UploadQuota() }
func (n *node) Rename(from chunk.Key, to chunk.Object) { n.cache.Rename(from, to) }
func (n *node) Drop(key chunk.Key)                     { n.cache.Drop(key) }

// stop stops the node. The resources that survive a restart stay open.
func (n *node) stop() {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	n.learned += int(n.hasher.Stats().Matched)
	n.evicted += int(n.cache.Stats().EvictedMemory)
	n.diskFaults += n.disk.FailedCalls()
	err := errors.Join(n.hasher.Close(ctx), n.source.Close(ctx))
	if cerr := n.cache.Close(ctx); n.disk.FailedCalls() == 0 {
		err = errors.Join(err, cerr) // after a disk failure, the cache may fail to close cleanly
	}
	n.leases.Close()
	testkit.Must(n.t, errors.Join(err, n.registry.Close()))
}

// restart stops the node and starts a new one. After a crash, the disk cache has the state
// that a power failure leaves.
func (n *node) restart(crash bool, seed uint64) {
	n.t.Helper()
	n.disk.SetRule(nil)
	survived := n.filesystem
	if crash {
		survived = n.filesystem.Crash(seed)
	}
	n.stop()
	n.faults.forgetUploads(func(token string) bool { return hasIncompleteKey(survived, chunk.UploadKey(token)) })
	n.filesystem = survived
	n.faults.clearAll()
	n.openRegistry()
	n.start()
}

// hasIncompleteKey reports whether the key file of a cache folder is missing or damaged.
// After a power failure or a failed removal, a folder may contain chunks without a key file.
// They can't be assigned to an image and stay until they are evicted.
func hasIncompleteKey(survived vfs.FS, key chunk.Key) bool {
	b, err := vfs.ReadFile(survived, filepath.Join("/cache", key.DirName()[:2], key.DirName(), "key"), 4096)
	return err != nil || !bytes.Contains(b, []byte(key)) || bytes.Count(b, []byte("\n")) != 3
}

// close stops the node and removes all data.
func (n *node) close() {
	n.disk.SetRule(nil)
	n.faults.clearAll()
	n.stop()
	testkit.Must(n.t, errors.Join(n.store.Close(), os.RemoveAll(n.dir)))
}

// expireUploadLeases makes all upload leases expire.
func (n *node) expireUploadLeases() {
	n.t.Helper()
	testkit.Must(n.t, sqltest.ExpireUploadLeases(n.databasePath()))
}

// countObjects returns the number of objects in the image store.
func (n *node) countObjects() int {
	n.t.Helper()
	if m, ok := n.store.(*mem.Store); ok {
		return m.Len()
	}
	entries, err := os.ReadDir(n.imageFolder())
	testkit.Must(n.t, err)
	k := 0
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			k++
		}
	}
	return k
}

// writeObject writes an object directly to the store, like a Glance beside this node.
func (n *node) writeObject(key string, data []byte) backends.Locator {
	n.t.Helper()
	at := backends.NewLocator("mem://m/" + key)
	if m, ok := n.store.(*mem.Store); ok {
		m.Replace(key, data)
	} else {
		testkit.Must(n.t, os.WriteFile(filepath.Join(n.imageFolder(), key), data, 0o600))
		at = backends.NewLocator((&url.URL{Scheme: "file", Path: filepath.Join(n.imageFolder(), key)}).String())
	}
	n.glanceObjects.Store(at.Reveal(), true)
	return at
}

// countPendingUploads returns the number of uploads in the store that were neither committed
// nor removed.
func (n *node) countPendingUploads() (k int) {
	n.t.Helper()
	testkit.Must(n.t, n.store.Pending(context.Background(), func(backends.Locator, time.Time) error { k++; return nil }))
	return k
}
