package evict

import (
	"hash/maphash"
	"time"
)

const (
	// noNode marks the end of a list.
	noNode = -1
	// pageNodes is the number of nodes in one allocation. The arena grows without a copy, and without unused memory.
	pageNodes = 1024
)

// node is an element of a queue. Nodes refer to each other by index, so the garbage collector doesn't have to follow a million
// pointers.
type node[K comparable] struct {
	key        K
	cost       uint32
	next, prev int32   // in the queue
	chain      int32   // next node in the bucket, or next unused node
	history    History // only Weighted uses it
	freq       uint8   // only S3FIFO uses it
	queue      uint8
	used       time.Duration // time of the last use; see Weighted.now
}

// arena contains the nodes of all queues. It finds them through a hash table of indexes: a map would store each key a second
// time, and more than double the memory.
type arena[K comparable] struct {
	seed    maphash.Seed
	pages   []*[pageNodes]node[K]
	used    int32   // nodes that were ever added
	free    int32   // first removed node
	buckets []int32 // first node of each; the number of buckets is a power of two, and at least used
}

func newArena[K comparable]() arena[K] {
	return arena[K]{seed: maphash.MakeSeed(), free: noNode, buckets: []int32{noNode}}
}

func (a *arena[K]) at(i int32) *node[K] { return &a.pages[i/pageNodes][i%pageNodes] }

func (a *arena[K]) hash(k K) uint64 { return maphash.Comparable(a.seed, k) }

func (a *arena[K]) bucket(k K) *int32 { return &a.buckets[a.hash(k)&uint64(len(a.buckets)-1)] }

func (a *arena[K]) find(k K) (i int32, ok bool) {
	i = *a.bucket(k)
	for i != noNode && a.at(i).key != k {
		i = a.at(i).chain
	}
	return i, i != noNode
}

// grow makes the hash table large enough for n more nodes.
func (a *arena[K]) grow(n int) {
	old, size := a.buckets, len(a.buckets)
	for size < int(a.used)+n {
		size *= 2
	}
	if size == len(old) {
		return
	}
	a.buckets = make([]int32, size)
	for b := range a.buckets {
		a.buckets[b] = noNode
	}
	for _, i := range old {
		for i != noNode {
			next := a.at(i).chain
			a.link(i)
			i = next
		}
	}
}

func (a *arena[K]) link(i int32) {
	first := a.bucket(a.at(i).key)
	a.at(i).chain, *first = *first, i
}

// add adds a key that the arena does not have.
func (a *arena[K]) add(k K, cost int64, queue uint8) int32 {
	i := a.free
	if i != noNode {
		a.free = a.at(i).chain
	} else {
		a.grow(1)
		if a.used%pageNodes == 0 {
			a.pages = append(a.pages, new([pageNodes]node[K]))
		}
		i = a.used
		a.used++
	}
	*a.at(i) = node[K]{key: k, cost: uint32(cost), queue: queue}
	a.link(i)
	return i
}

func (a *arena[K]) remove(i int32) {
	from := a.bucket(a.at(i).key)
	for *from != i {
		from = &a.at(*from).chain
	}
	*from = a.at(i).chain
	*a.at(i) = node[K]{chain: a.free}
	a.free = i
}
