// Package origin reads the data of images from the image stores. It is below the cache: the cache asks it for the chunks that no
// node has, and for the manifests that prove chunks. Package operations, above the cache, uploads, copies and deletes images.
//
// The package has three parts. Each one uses only the parts below it in this list:
//
//   - Reader reads the data at a location (reader.go).
//   - Resolver finds the location, with its size, version, hash and cache key (resolve.go).
//   - Health judges stores, servers and objects (health.go, verdict.go).
//
// A download takes these steps to its first byte:
//
//  1. Resolver.FindCopies sorts the locations of the image, and resolves the first one (copies.go). The size and the
//     validator come from the first request to the store, and the registry keeps them (a pin). The result names an
//     object of the cache.
//  2. If no cache has a chunk of this object, the owner of the chunk calls Reader.OpenRange (reader.go). The owner can
//     be another node, so OpenRange resolves the object's location again.
//  3. failover.open chooses a location, and the node that reads it (failover.go).
//  4. An attempt opens the store, and reports the result to Health (attempt.go).
//  5. The stream gives the data to the cache in pieces (stream.go).
//
// Copies, checks and repairs read past the cache, with ReadAll or Transfer (transfer.go). These reads and the further
// parts of the writes share the memory for optional work (memory.go).
//
// Guarantees:
//   - A cache key contains a hash only if Glimpse has computed this hash itself. Otherwise the owner of an image could claim
//     the hash of another image and read its data.
//   - Data has a key that images share only while its manifest is complete (manifest.go).
//   - A computed hash is not used once the record has another size, or another hash of this algorithm (outdated.go).
//   - OpenRange computes the key of the object again and refuses a different one. An object that another node names can
//     therefore not lead to the data of another image.
//   - Each read sends the pinned validator, so that a reader never gets a mix of two versions.
//   - If a location can't be opened, the next one is tried. A read that has begun continues from another location only if a
//     manifest proves every chunk: nothing else shows that both locations hold the same data.
//   - A reader whose location has left the image continues under another key only if Glimpse has computed the same
//     hash for both locations (successor.go).
//   - A store that does not answer gets one request while there are other locations, and its retries after all have failed.
//   - If a read fails on this node, up to two other nodes read the store for it, from the same byte (detour.go). This node stays the
//     owner of the data, so the store still sends each byte once.
//   - A silent read ends early only after another node or location has answered (attempt.go).
//   - Later reads avoid an object, server or folder that fails only for this node, or is much slower for it, until a
//     probe succeeds (access.go).
//   - A server or folder is sick only if probes of other objects fail too (verdict.go).
//   - Location URLs, which may hold passwords, reach neither logs nor errors.
//
// An unshared file store is a separate folder on each node of a cluster. The registry notes the node that has written a file.
// Only that node reads and deletes it. Files that a Glance has written there have no such note: every node looks into its own
// folder.
//
// A store with a zone is read by the nodes of this zone. A node takes the copies of its own zone first, and those of a zone
// without running nodes last (order.go). It also knows the stores that only other nodes have in their configuration (recorded.go).
// Among the copies of other zones, cluster/routing may choose a faster one (othercopies.go).
//
// Locks: each type has its own. No lock is held during I/O. Only access.mu is held while another one is taken: tasks.mu.
package origin
