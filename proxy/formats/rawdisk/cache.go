package rawdisk

import (
	"context"
	"hash/crc32"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/lossy"
	"glimpse/registry/base/pause"

	"golang.org/x/sync/semaphore"
)

const (
	// cacheSize limits the bytes of all entries. A disk of 100 GiB has 13 MiB of tables, and a boot touches about
	// 60 MB of compressed blocks.
	cacheSize = 64 << 20
	// entryOverhead is about the memory that an entry needs besides its data.
	entryOverhead = 256
	// workSize limits the memory of running reads.
	workSize = 128 << 20
	pageSize = 16 << 10
)

// entryKind tells the meaning of the offset in an entryKey.
type entryKind byte

const (
	tablePage      entryKind = iota // number of a page in the file
	decodedCluster                  // offset of the compressed cluster in the file
	plainBlock                      // number of a block on the disk
	zstdBlock                       // the same, and the host accepts zstd
	s2Block                         // the same, and the host prefers S2
)

// entryKey names data that never changes, because the key of the file names its content.
type entryKey struct {
	file   chunk.Key
	kind   entryKind
	number int64
}

type entry struct {
	data []byte
	sum  uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Cache keeps tables, decoded clusters and blocks that are used often. Several goroutines may use it.
type Cache struct {
	// OnReuse gets the size of the blocks that a response takes from the cache instead of the file. It may be nil.
	OnReuse func(bytes int64)

	work    *semaphore.Weighted
	ahead   *semaphore.Weighted // see maxAhead
	entries *lossy.Cache[entryKey, entry]

	mu      sync.Mutex
	loading map[entryKey]chan struct{} // closed when the load has ended
}

// NewCache returns an empty cache. The caller closes it.
func NewCache() *Cache {
	return &Cache{
		work: semaphore.NewWeighted(workSize), ahead: semaphore.NewWeighted(maxAhead), loading: map[entryKey]chan struct{}{},
		entries: lossy.New[entryKey](cacheSize, pageSize, func(e entry) int64 { return int64(len(e.data)) + entryOverhead }),
	}
}

// Close frees the memory. Later reads work without the cache.
func (c *Cache) Close() { c.entries.Close() }

// load returns an entry. If it is missing, one of the callers calls fill.
func (c *Cache) load(ctx context.Context, k entryKey, fill func() ([]byte, error)) ([]byte, error) {
	list, err := c.loadAll(ctx, []entryKey{k}, func([]int) ([][]byte, error) {
		b, err := fill()
		return [][]byte{b}, err
	})
	if err != nil {
		return nil, err
	}
	return list[0], nil
}

// loadAll returns several entries. It calls fill with the indexes of keys that no other caller loads, and then
// waits for the others. fill may load entries of a smaller kind. So callers never wait for each other.
func (c *Cache) loadAll(ctx context.Context, keys []entryKey, fill func(missing []int) ([][]byte, error)) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for {
		missing, other := c.findOrClaim(keys, values)
		if len(missing) > 0 {
			if err := c.fillClaimed(keys, values, missing, fill); err != nil {
				return nil, err
			}
		}
		if other == nil {
			return values, nil
		}
		if err := pause.Until(ctx, other); err != nil {
			return nil, err
		}
	}
}

// findOrClaim sets the values that are known. It returns the missing ones that the caller must load now, and a
// channel of another caller that loads one of the rest.
func (c *Cache) findOrClaim(keys []entryKey, values [][]byte) (missing []int, other chan struct{}) {
	found := make([]entry, len(keys))
	c.mu.Lock()
	for i, k := range keys {
		if values[i] != nil {
			continue
		}
		e, ok := c.entries.Get(k)
		switch running := c.loading[k]; {
		case ok:
			found[i] = e
		case running != nil:
			other = running
		default:
			c.loading[k] = make(chan struct{})
			missing = append(missing, i)
		}
	}
	c.mu.Unlock()
	for i, e := range found {
		switch {
		case e.data == nil:
		//mutate:replace TestDamagedEntriesAreLoadedAgain crc32.Checksum(e.data, castagnoli) == e.sum => true
		case crc32.Checksum(e.data, castagnoli) == e.sum:
			values[i] = e.data
		default: // the memory has changed
			c.entries.Delete(keys[i])
			other = closedChannel
		}
	}
	return missing, other
}

var closedChannel = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// fillClaimed loads the missing values. It ends the claims of the caller also after an error or a panic.
func (c *Cache) fillClaimed(keys []entryKey, values [][]byte, missing []int, fill func([]int) ([][]byte, error)) error {
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, i := range missing {
			close(c.loading[keys[i]])
			delete(c.loading, keys[i])
		}
	}()
	list, err := fill(missing)
	if err != nil {
		return err
	}
	for k, b := range list {
		i := missing[k]
		values[i] = b
		if len(b) > blockHeader { // blocks of zeros are not worth an entry
			c.entries.Set(keys[i], entry{b, crc32.Checksum(b, castagnoli)})
		}
	}
	return nil
}

// loadPage returns a page of a file. The last page may be shorter.
func (c *Cache) loadPage(ctx context.Context, f File, index int64) ([]byte, error) {
	return c.load(ctx, entryKey{f.Key, tablePage, index}, func() ([]byte, error) {
		b := make([]byte, min(pageSize, f.Size-index*pageSize))
		return b, f.readAt(ctx, b, index*pageSize)
	})
}

// reserveWork waits for memory to read a part of a disk. The caller must call done, and must not reserve twice. The data must
// be in the node's cache, see awaitData: otherwise a slow image store would keep the memory from other images.
func (c *Cache) reserveWork(ctx context.Context, d *Disk) (done func(), err error) {
	n := int64(blocksAtOnce * BlockSize)
	if d.qcow2 != nil {
		n += maxWindow + 3*d.qcow2.clusterSize() // a compressed cluster may be twice as large
	}
	if err := c.work.Acquire(ctx, n); err != nil {
		return nil, context.Cause(ctx)
	}
	return func() { c.work.Release(n) }, nil
}
