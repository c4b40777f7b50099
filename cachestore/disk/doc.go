// Package disk is the disk tier of the cache. Each chunk is a file, and each object is a
// directory named by the hash of its key. WriteChunk stores a chunk, and OpenChunk opens it
// for reading. Prune keeps a part of the space free for the next writes. When the disk is full
// nevertheless, Admit evicts less valuable chunks, or refuses the new one.
//
// Layout of the cache directory:
//
//	lock                      held by the running process
//	clean                     exists only after a clean stop
//	uses                      how often and when the chunks were read, and which are retained (uses.go); may be lost
//	3f/3f9a…/key              key of the object, and its aliases
//	3f/3f9a…/object           size and origin of the object
//	3f/3f9a…/zeros            log of the chunks that have only zeros
//	3f/3f9a…/0000002a-00400000-00000001    chunk 42: index, length and generation in hex
//
// The name of a chunk's file has all that Open needs, so Open only lists directories. After
// the data, the file has a trailer: a checksum for each block of 64 KiB, the key, the index,
// the length, the BLAKE3 digest, and a checksum of the trailer.
//
// Guarantees, and the failure that each one prevents:
//
//   - Key and index in the trailer are checked before the first byte is returned, and before the
//     whole chunk counts as verified. So a misplaced file can't return the data of another image.
//   - ReadBlocks returns only blocks with a correct checksum. So a damaged disk can't return
//     wrong data.
//   - After an unclean stop, OpenChunk verifies the whole chunk at its first use. So a write
//     that was lost in a power failure is detected.
//   - A clean stop syncs the file system before it writes the marker "clean". Open removes the
//     marker, durably, before any other write. So the marker is never wrong.
//   - A record in the log of zero chunks has a checksum over the object's hash. So a damaged
//     log can't declare that a chunk has only zeros.
//   - The chunks of the extents in Retain are not evicted while they fit into half of the tier.
//     So images that an operator has pinned stay, and other images still have space. After a restart, the
//     same chunks are protected until the first call of Retain.
//   - An open chunk is not evicted. If it is removed explicitly, its file is deleted at once,
//     but its bytes count as used until it is closed.
//
// A sick disk (health.go): all calls pass a guardedFS, so each wait ends. While writes fail, hang or are slow,
// the tier only reads. If other calls do so (meter.go), the disk is out of use: its chunks are misses,
// but stay in the index. Check takes the disk into use again after all abandoned calls have returned and a
// probe has succeeded. Check first deletes the files of chunks that have left the index meanwhile.
// A chunk that hangs on a working disk takes only its own object out of use (stuck.go).
//
// Data that may be lost: any chunk or zero mark, at any time. Nothing is synced when it is
// written.
//
// Rename: RenameObject moves the files to the directory of the new key one by one. Their
// trailers still have the old key. So it first writes the old key, durably, as an alias into
// the key file of the new directory. Both keys stand for the same bytes forever. So after a
// crash in the middle, each file is valid where it is. A directory has at most 64 keys;
// chunks that would need another one are removed instead. A reader that looks under the new key,
// the old key and the new key again always finds a chunk that moves.
//
// Memory: the index and the eviction policy need about 125 bytes for each chunk, and contain no pointers per chunk. See
// MemoryPerChunk.
//
// Lock order: leftovers.mu, Tier.policyMu, shard.mu, diskUsage.mu. Tier.policyMu also guards the retained
// chunks. No I/O happens under a lock. While the directory of an object is removed, the object
// is marked, and calls that need it wait.
package disk
