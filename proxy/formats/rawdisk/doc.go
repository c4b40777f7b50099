// Package rawdisk reads the disk that a guest sees from the image in the cache. It decodes qcow2 while it
// reads, without temporary files. A raw image is the disk itself.
//
// The path of a read: Cache.Open parses the header. Disk.ReadAt looks up the place of each cluster
// (extents.go), reads the data through the node's cache, and decompresses it (decompress.go). Disk.OpenBlocks
// returns the same content as blocks of 64 KiB with their hashes, as hosts receive them. Responses read some parts ahead
// (pipeline.go).
//
// The package has its own reader for qcow2, because github.com/lima-vm/go-qcow2reader allocates tables of
// any size that a file claims, follows backing files, and decompresses a cluster again for each read.
//
// Guarantees:
//   - The disk is the one that qemu-img convert writes. Internal snapshots are ignored.
//   - Files with a backing file, an external data file or encryption are refused, and files whose content
//     has another format than their disk_format.
//   - A damaged or hostile file can only cause an error, or wrong data of the same image. A lookup reads two table
//     entries, so that no loop is possible. Tables are read in pages of 16 KiB. A cluster has at most 2 MiB.
//   - The memory has limits: cacheSize for tables, decoded clusters and blocks, workSize for running reads, and
//     maxAhead for parts that a client does not need yet. Besides, each response has one part of 256 KiB.
//   - Cached entries belong to the content of an image and not to a caller. The caller's permission is
//     checked before each request, by package proxy. Damaged entries are detected when they are used.
//
// Data that may be lost: all entries, at any time.
//
// Lock order: pipeline.mu, Cache.mu. No I/O happens under Cache.mu. A pipeline belongs to one response, which waits for the
// reads of its pipeline.
package rawdisk
