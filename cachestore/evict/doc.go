// Package evict decides which key a cache evicts first. A cache calls Insert, Touch and Remove
// when its content changes, and Evict when it needs space.
//
// The policy of the memory tier is S3-FIFO.
// New keys enter a small queue, and keys that are used again move to the
// main queue. So keys that are used only once leave early, and a scan doesn't evict popular
// keys. A ghost queue remembers the hashes of evicted keys: a key that returns soon enters the
// main queue at once.
//
// The policy of the disk tier is Weighted. Losing a chunk has different costs there: a read from the store, a read from
// a neighbour, or nothing for a snapshot that nobody reads. The History of a chunk decides its kind (history.go). The
// kind and the idle time give an age (kinds.go), and the oldest chunk leaves. The kind changes only at a use, so a
// change of the cluster's members evicts nothing.
//
// A policy has no lock and doesn't hold the cached data. The cache calls it under its own
// lock.
package evict
