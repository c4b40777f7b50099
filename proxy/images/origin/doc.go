// Package origin reads the data of images from the image stores. It is below the cache: the cache asks it for the chunks that no
// node has, and for the manifests that prove chunks. Package operations, above the cache, uploads, copies and deletes images.
//
// A read passes through these steps: FindLocation loads the record to which an object refers. ResolveLocation finds the store,
// the size and the validator of a location. The last two come from the first request to the store, and the registry keeps them
// (a pin). OpenRange then reads from the store.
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
