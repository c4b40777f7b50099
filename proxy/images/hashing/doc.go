// Package hashing computes the hashes and the manifests of images, so that the cache can verify their chunks. An upload is
// hashed while it is received (package operations). This package hashes the images of other services, in two ways:
//
//   - Chunks in the cache: ChunkFetched reports each chunk that the cache has fetched. One job hashes the chunks of an
//     image in order. Downloads and new disks follow this job (check.go), which then fetches the chunks that they need.
//   - Queue: an image with a new location waits in the registry until a node reads all its data through the cache. A crash
//     loses no entry, because the entry is written before the location is added.
//
// Uploads can also leave md5 and sha512 to the queue (HashAfterUpload in package operations). Such an image is active already,
// and a manifest proves its chunks. The queue lets uploads go first. The cache key does not change.
//
// Then the hashes are compared with the record of the image. If they are equal, or if the record has none, the registry stores
// them with the manifest, and the cache files the chunks under their new key.
//
// Guarantees:
//   - A hash in a record is only a claim. An image that waits for verification becomes active only if its data has this hash.
//     Otherwise it is queued again without its location; the data stays, because it may belong to somebody else.
//   - Data of an active image with a wrong hash is not served any more. All nodes learn of it before the downloads are
//     cut, so that no node continues them (reject.go). A node forgets such a rejection when it restarts.
//   - If the data can't be read five times, the queue gives up. An active image then stays without hashes, as in Glance. The
//     queue never gives up an upload of Glimpse that can still be read.
//
// Late hashes: hashing is expensive, so a result is not lost if the registry does not answer. The node stores it on disk, uses
// it at once, and SaveUnsaved brings it to the registry later, also after a restart. The registry refuses it if the image or
// its data has changed since then. If the disk is full or fails, or the node never starts again, the image is hashed again:
// the queue keeps its entry until the registry has the result.
//
// No other write is late in this way. A pin must be in the registry before a node reads more data, because all nodes must read
// the same version. Uploads and copies are complete only when the registry knows them.
//
// Locks: cachedImages and unsavedResults have one each. No code holds both, and they are not held during I/O.
package hashing
