package evict

import (
	"cmp"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
)

const (
	// readPause ends a read of ranges. So guests that each read a few blocks of a chunk make the chunk popular too.
	readPause = 10 * time.Minute
	// maxSkips ends the search in a queue that has only keys in use, such as those of one huge image.
	maxSkips = 256
	// renewTime is longer than the time between two uses of a second copy by the replicator. A new second copy replaces
	// only those that have been idle for so long. Otherwise, wanted copies would replace each other without end.
	renewTime = 5 * time.Minute
)

// Weighted is the policy of the disk tier. It has an LRU queue for each kind of data, and evicts the key with the
// greatest age; see kinds.go. Each key has a cost below 4 Gi. Only one goroutine at a time may use it.
type Weighted[K comparable] struct {
	sameObject func(a, b K) bool
	arena      arena[K]
	queues     [heldKeys + 1]queue
	absent     absentKeys
	began      time.Time
	clock      time.Duration
}

// NewWeighted returns an empty policy.
func NewWeighted[K comparable](sameObject func(a, b K) bool) *Weighted[K] {
	w := &Weighted[K]{sameObject: sameObject, arena: newArena[K](), began: time.Now()}
	for kind := range w.queues {
		w.queues[kind] = newQueue()
	}
	w.absent.grow(0)
	return w
}

// now never returns the same time twice.
func (w *Weighted[K]) now() time.Duration {
	w.clock = max(w.clock+1, time.Since(w.began))
	return w.clock
}

func (w *Weighted[K]) hash(k K) uint32 { return uint32(w.arena.hash(k) >> 32) }

// Len returns the number of keys, also of held ones.
func (w *Weighted[K]) Len() (n int) {
	for _, q := range w.queues {
		n += q.len
	}
	return n
}

// HeldCost returns the total cost of the held keys.
func (w *Weighted[K]) HeldCost() int64 { return w.queues[heldKeys].cost }

// ArchiveCost returns the total cost of the keys that have only taken free space.
func (w *Weighted[K]) ArchiveCost() int64 { return w.queues[unreadArchive].cost }

// Grow prepares for n more keys, before many are inserted.
func (w *Weighted[K]) Grow(n int) { w.arena.grow(n) }

// Insert adds or replaces a key. The key keeps its history, also from the time before it was cached.
func (w *Weighted[K]) Insert(k K, cost int64) { w.Restore(k, cost, w.Remove(k), 0) }

// Restore adds a key that the policy does not have. Sort must follow if keys have been idle.
func (w *Weighted[K]) Restore(k K, cost int64, h History, idle time.Duration) {
	i := w.arena.add(k, cost, h.kind())
	n := w.arena.at(i)
	n.history, n.used = h, w.now()-idle
	pushHead(&w.arena, &w.queues[n.queue], i)
}

// Sort orders the queues by the time of the last use.
func (w *Weighted[K]) Sort() {
	for kind, q := range w.queues {
		all := make([]int32, 0, q.len)
		for i := q.tail; i != noNode; i = w.arena.at(i).prev {
			all = append(all, i)
		}
		slices.SortFunc(all, func(a, b int32) int { return cmp.Compare(w.arena.at(a).used, w.arena.at(b).used) })
		w.queues[kind] = newQueue()
		for _, i := range all {
			pushHead(&w.arena, &w.queues[kind], i)
		}
	}
}

// Hold is Insert for a key that is not evicted until the next Insert of it.
func (w *Weighted[K]) Hold(k K, cost int64) {
	w.Insert(k, cost)
	i, _ := w.arena.find(k)
	w.renew(i, heldKeys)
}

// IsHeld reports whether Hold protects a key.
func (w *Weighted[K]) IsHeld(k K) bool {
	i, ok := w.arena.find(k)
	return ok && w.arena.at(i).queue == heldKeys
}

// Lookup returns the history and the idle time of a cached key.
func (w *Weighted[K]) Lookup(k K) (h History, idle time.Duration, ok bool) {
	i, ok := w.arena.find(k)
	if !ok {
		return h, 0, false
	}
	return w.arena.at(i).history, w.now() - w.arena.at(i).used, true
}

// Remove forgets a key, and returns its history.
func (w *Weighted[K]) Remove(k K) History {
	i, ok := w.arena.find(k)
	if !ok {
		return w.absent.take(w.hash(k))
	}
	n := *w.arena.at(i)
	unlink(&w.arena, &w.queues[n.queue], i)
	w.arena.remove(i)
	return n.history
}

// Remember sets the history of a key that is not cached.
func (w *Weighted[K]) Remember(k K, h History) {
	w.absent.grow(w.Len())
	w.absent.put(absentKey{w.hash(k), h})
}

// Touch records a use of a key, which need not be cached, and returns the new history.
func (w *Weighted[K]) Touch(k K, u Use) History {
	i, ok := w.arena.find(k)
	if !ok {
		h := w.apply(w.absent.take(w.hash(k)), u, false)
		w.Remember(k, h)
		return h
	}
	n := w.arena.at(i)
	if u.Reads > 0 && w.now()-n.used > readPause {
		n.history.Reads = n.history.Reads.Plus(chunk.OneRead-1) / chunk.OneRead * chunk.OneRead
	}
	n.history = w.apply(n.history, u, true)
	kind := n.history.kind()
	if n.queue != heldKeys && (kind != n.queue || u.Purpose.HasClient() || u.Purpose == chunk.ForPopular) {
		w.renew(i, kind)
	}
	return n.history
}

// apply returns a history after a use. All clients count for a further copy, because it saves a transfer for each one.
func (w *Weighted[K]) apply(h History, u Use, isCached bool) History {
	if !u.Ended.IsZero() {
		now := w.now().Milliseconds()
		counted := w.began.Add(time.Duration(now-int64(uint32(now)-h.counted)) * time.Millisecond)
		isFirst := h.Reads < almostOneRead
		if h.Role != chunk.FurtherCopy && !isFirst {
			u.Reads = chunk.Visit{Reads: u.Reads, Began: u.Began}.After(counted)
		}
		if u.Reads == 0 {
			return h
		}
		h.counted = uint32(u.Ended.Sub(w.began).Milliseconds())
	}
	return h.after(u, isCached)
}

// renew makes a node the most recent one of a queue.
func (w *Weighted[K]) renew(i int32, kind uint8) {
	n := w.arena.at(i)
	unlink(&w.arena, &w.queues[n.queue], i)
	n.queue, n.used = kind, w.now()
	pushHead(&w.arena, &w.queues[kind], i)
}

// Newcomer is a key that needs space.
type Newcomer[K comparable] struct {
	Key K
	History
}

// NewcomerAt returns a key after its first use. Unlike Touch, it leaves no history in a policy.
func NewcomerAt[K comparable](k K, u Use) *Newcomer[K] {
	return &Newcomer[K]{k, History{}.after(u, false)}
}

// Victim returns the key that should leave next. For a newcomer, which may be nil, that is only a key of at least the
// newcomer's age. An object does not replace itself, so an image that can't fit keeps a fixed part. isOpen must not
// call the policy.
func (w *Weighted[K]) Victim(c *Newcomer[K], isOpen func(K) bool) (victim K, ok bool) {
	total := 1.0
	for _, q := range w.queues {
		total += float64(q.cost)
	}
	now, greatest := w.now(), 0.0
	ageOf := func(kind uint8, used time.Duration) float64 {
		return age(kind, max(0, now-used), float64(w.queues[kind].cost)/total)
	}
	if c != nil {
		//mutate:false bench/sim.TestFullDisksWriteNoSnapshots
		if c.kind() == unreadArchive {
			return victim, false
		}
		greatest = ageOf(c.kind(), now)
		//mutate:false TestWantedSecondCopiesDoNotReplaceEachOther
		if c.isSecondCopy() {
			greatest = ageOf(secondCopy, now-renewTime)
		}
	}
	for kind := heldKeys; kind > 0; {
		kind-- // the most dispensable kinds come first, so that the others need no search
		q := &w.queues[kind]
		for skips := range q.len {
			n := w.arena.at(q.tail)
			if ageOf(kind, n.used) < greatest || skips > maxSkips && now-n.used < time.Minute {
				break
			}
			isOwn := c != nil && w.sameObject(c.Key, n.key) && n.history.roleRank() <= c.roleRank()
			if !isOwn && !isOpen(n.key) {
				victim, greatest, ok = n.key, ageOf(kind, n.used), true
				break
			}
			w.renew(q.tail, kind)
		}
	}
	return victim, ok
}

// Evict removes a key, and remembers its history for some time.
func (w *Weighted[K]) Evict(k K) {
	h := w.Remove(k)
	h.Role, h.Mark = 0, min(h.Mark, repeated) // the owners may change until the key returns
	w.Remember(k, h)
}
