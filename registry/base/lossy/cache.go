// Package lossy keeps small values in memory, within a limit of bytes.
//
// A new value enters a queue, which has three quarters of the memory. So the value stays until that many bytes were
// added after it, also in a full cache. A value that leaves the queue is offered to ristretto, which keeps those
// that are read often. Ristretto alone would refuse new values when it is full, because nobody has read them yet.
//
// A Cache is never the only place of a value, and a missing value proves nothing. But it never returns an old value:
// when Set or Delete has returned, all later calls of Get see the change.
package lossy

import (
	"hash/maphash"
	"iter"
	"math"
	"sync"

	"github.com/dgraph-io/ristretto/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Cache holds values by key. Several goroutines may use it. It has goroutines of its own, which Close ends.
type Cache[K comparable, V any] struct {
	seed           maphash.Seed
	size           func(V) int64
	maxRecentBytes int64

	// changing lets one change run at a time. It is the outer lock. Readers don't need it, so they never wait for
	// ristretto's goroutine.
	changing    sync.Mutex
	recentBytes int64

	mu      sync.RWMutex // changes of closed and recent need both locks
	closed  bool         // ristretto allows no call during its Close
	recent  *simplelru.LRU[K, entry[K, V]]
	popular *ristretto.Cache[uint64, entry[K, V]]
}

// entry contains the key, because two keys may have the same hash.
type entry[K comparable, V any] struct {
	key   K
	value V
	size  int64
}

// New returns an empty cache for maxBytes. The function size returns the memory of a value, and typical is the usual size. The
// cache counts the reads of ten times as many keys as it can hold typical values.
func New[K comparable, V any](maxBytes, typical int64, size func(V) int64) *Cache[K, V] {
	maxPopularBytes := maxBytes / 4
	popular, err := ristretto.NewCache(&ristretto.Config[uint64, entry[K, V]]{
		MaxCost: maxPopularBytes, NumCounters: 10 * max(maxBytes/typical, 1), BufferItems: 64,
		KeyToHash:              func(hash uint64) (uint64, uint64) { return hash, 0 },
		TtlTickerDurationInSec: 24 * 60 * 60, // values don't expire, so an idle cache has nothing to do
	})
	if err != nil {
		panic(err) // a number above is not positive
	}
	recent, _ := simplelru.NewLRU[K, entry[K, V]](math.MaxInt, nil) // fails only for a size of 0
	return &Cache[K, V]{
		seed: maphash.MakeSeed(), size: size, maxRecentBytes: maxBytes - maxPopularBytes, recent: recent, popular: popular,
	}
}

func (c *Cache[K, V]) hash(k K) uint64 { return maphash.Comparable(c.seed, k) }

// Get returns the value of a key.
func (c *Cache[K, V]) Get(k K) (v V, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.closed {
		return v, false
	}
	popular, ok := c.popular.Get(c.hash(k)) // first, so that ristretto counts the reads of recent values too
	if e, ok := c.recent.Peek(k); ok {
		return e.value, true
	}
	//mutate:replace TestKeysWithTheSameHashDontMix ok && popular.key == k => ok
	if ok && popular.key == k {
		return popular.value, true
	}
	return v, false
}

// Set stores the value of a key. A value that is larger than the queue only removes the earlier one.
func (c *Cache[K, V]) Set(k K, v V) {
	e := entry[K, V]{k, v, c.size(v)}
	if e.size > c.maxRecentBytes {
		c.Delete(k)
		return
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	if c.closed {
		return
	}
	old, _ := c.recent.Peek(k)
	c.recentBytes += e.size - old.size
	c.mu.Lock()
	c.recent.Add(k, e)
	c.mu.Unlock()
	//mutate:delete TestOldValuesNeverReturn
	c.popular.Del(c.hash(k))
	for c.recentBytes > c.maxRecentBytes {
		_, oldest, _ := c.recent.GetOldest()
		//mutate:delete TestPopularValuesOutliveManyNewOnes
		c.popular.Set(c.hash(oldest.key), oldest, oldest.size)
		c.popular.Wait() // ristretto adds values later, maybe after a Delete that follows
		c.removeRecent(oldest.key)
	}
}

// Delete removes the value of a key.
func (c *Cache[K, V]) Delete(k K) {
	c.changing.Lock()
	defer c.changing.Unlock()
	if !c.closed {
		c.popular.Del(c.hash(k))
		c.removeRecent(k)
	}
}

// removeRecent removes a key from the queue. The caller holds c.changing.
func (c *Cache[K, V]) removeRecent(k K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, _ := c.recent.Peek(k)
	c.recentBytes -= e.size
	c.recent.Remove(k)
}

// All returns all keys and their values, in any order. The caller may change the cache meanwhile.
func (c *Cache[K, V]) All() iter.Seq2[K, V] {
	c.changing.Lock()
	defer c.changing.Unlock()
	all := c.recent.Values()
	if !c.closed {
		c.popular.IterValues(func(e entry[K, V]) (stop bool) { all = append(all, e); return false })
	}
	return func(yield func(K, V) bool) {
		for _, e := range all {
			if !yield(e.key, e.value) {
				return
			}
		}
	}
}

// Close removes all values and ends the goroutines of the cache. Later calls find nothing and store nothing.
func (c *Cache[K, V]) Close() {
	c.changing.Lock()
	defer c.changing.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		c.recent.Purge()
		c.popular.Close()
	}
}
