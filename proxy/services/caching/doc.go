// Package caching connects the cache of this node with the cache API, which applies to all
// nodes. It has four tasks:
//
//   - It tells other nodes which objects this node has cached. The node that answers a request
//     asks all others, and combines their answers into a list of cached images. Only for readers
//     that can't call all nodes, the lists also go through the registry; see savedlists.go.
//   - It removes images from the cache of this node when the API has requested it.
//   - It reads queued images through the cache, so that the owners of their extents get them.
//   - It makes the cache retain the extents of pinned images that this node owns.
//
// Guarantees:
//
//   - Each removal reaches each node. A node that was away carries it out before it answers
//     the requests of other nodes. The list of cached images doesn't contain a removed image
//     in the meantime.
//
//   - Images with the same content share their data. If one of them is pinned, the removal of an unpinned one changes nothing.
//
//   - An image stays in the queue until its data is in the list of cached images, or until
//     several attempts have failed.
//
//   - The numbers of reads and the times of the last reads survive an outage of the database and a
//     restart. A crash of the node loses at most the last minute.
//
// The registry stores the queue, the pinned images, the removals, and which of these each node has
// carried out. Nothing in this package is on the path of a download, except for CountRead, which never
// waits.
//
// Service.mu protects the running reads and the recent removals. It is not held during I/O.
package caching
