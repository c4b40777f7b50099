// Package cachestore is the chunk cache of a node. A client reads an image through a Level. The
// reader finds each chunk in memory or on disk, or fetches it from the next level. A fetched
// chunk is verified, sent, kept in memory and written to disk.
//
// The path of a read, with the files to read first:
//
//	Level.Open             level.go        returns a reader for a range of an object, and starts the first fetch
//	reader.WriteTo         send.go         sends the range to the client, chunk by chunk
//	  reader.nextView      reader.go       waits for data of the current chunk
//	    Level.findOrFetch  level.go        looks for the chunk:
//	      in memory        memorytier.go   pins it
//	      only zeros       digests.go      needs no data
//	      on disk          resident.go     opens its file, or shares a copy in memory (diskcopies.go)
//	      elsewhere        fetchbatch.go   joins a running fetch, or starts one
//
// A chunk from a disk of this node enters the memory only if another reader is near (recentreads.go). Otherwise it
// passes through the reader's private buffer: from the disk tier, and also from the node's own folder (ownfolder.go).
//
// The ways to send. For each source, the first row that fits is used:
//
//	Source        Way                       Conditions
//	zeros         write of shared zeros     none
//	memory        its pages (lentpages.go)  plain connection, fast client, a verified chunk that was sent before,
//	                                        not the last 4 MiB of the response, few such responses, a free pipe
//	memory        write of the buffer       fast client, and no request waits for a buffer
//	memory        write of a private copy   none
//	disk tier     sendfile, unchecked       VerifyOnce, local file system; the connection copies if it has TLS
//	disk tier     write of the checked copy none
//	own folder    write of the checked copy none
//
// A plain connection has no TLS, no compression and no limit on its rate. With TLS, one write sends many records
// (package delivery). Both kinds of files are read through a vfs.Reader.
//
// The path of a fetch: fetchBatch.run takes a buffer from the bufferPool. It copies the data of the
// source into the buffer, while other nodes already get it (chunkfetch.go). Then it compares the
// digest with the one from the manifest. A correct chunk goes to the clients and enters the memoryTier, and the
// writeBackQueue writes it to disk. A wrong chunk is fetched again from another node.
//
// A node has three levels: client, zone and home. A request goes from client to zone to home to
// the image store. If this node owns the chunk at the next level, that level is in the same
// Store: both share one fetch and one buffer. Otherwise the chunk comes from its owner
// (Remote). All levels share the cached chunks.
//
// Two mechanisms read ahead. The window of a reader brings the next chunks to its node (readahead.go). It is short,
// because long windows disturb the chains of a storm. A slow origin needs more requests than that. So a scout makes
// the home owners read further chunks into their own caches (scout.go, aheadowner.go). It works for downloads and
// for booting guests (scoutplans.go). The owners hold these chunks for their readers (holds.go).
//
// Uploads add their chunks through NewWriter. They become readable with Publish. FetchFrom copies
// a chunk from another node when this node becomes its owner. AddForm keeps the compressed
// form of a chunk beside it (forms.go).
//
// A full disk keeps the chunks whose loss would cost the most (package evict). It learns the purpose of each read, and
// whether this node owns the chunk (uses.go).
//
// Guarantees, and the failure that each one prevents:
//
//   - A client gets a chunk only after its check, unless the chunk comes from the origin and has no known digest.
//     So a wrong chunk cuts no response while a sound copy exists, and a client that continues keeps no wrong byte.
//   - All other reads get a chunk while it arrives (sendRule). The last 64 KiB that they need of a chunk (an eighth
//     of a small chunk) follow only after the check. If a reader has received wrong bytes before, its response is
//     cut. So no reader takes a corrupt range for complete.
//   - A manifest that can't be loaded never counts as none. A chunk of an object with a manifest enters
//     the cache, or goes from the disk to a client, only after a comparison with it. So neither an outage
//     nor an earlier process can put wrong bytes under a key that images share (manifestcache.go).
//   - Each byte from the disk tier or the own folder is checked at each read, and the client gets the checked copy. So a
//     program that writes to the file can't change bytes that wait in a socket. VerifyOnce gives this up: the kernel
//     sends the file, and may have read it from the disk again.
//   - The kernel sends chunks in memory to fast clients without a copy. Before a buffer gets other data,
//     its pages are replaced (lentpages.go). So a slow connection can't deliver bytes of another chunk.
//   - A chunk has at most one running fetch, however many clients need it. So a boot storm reads
//     the origin once. The fetch continues if the client that started it disconnects.
//   - The configuration fixes the number of buffers, and they are the only large memory. So load
//     can't exhaust the memory of the node. ResizeMemory changes the number; no request fails
//     because of that.
//   - Requests for buffers are served in order, and each level leaves some buffers to the levels
//     that it waits for (admission.go). So no request starves, and no two wait for each other.
//   - The fetches from one of several stores get only a share of the buffers. So a silent store blocks no other one.
//     An object that hangs leaves buffers to the other objects of its store.
//   - A reader keeps no buffer while it waits for its client, except for at most a quarter of
//     all buffers. So slow clients can't block others.
//   - Chunks that a reader has requested and not yet passed are evicted last (reservations.go).
//     So a slow reader doesn't fetch its read-ahead twice.
//   - If half of the buffers wait for the disk, new fetches wait too. If the
//     disk is full, failing or stalled, chunks stay only in memory. So a broken disk doesn't
//     stop downloads.
//   - Each wait for the disk ends (package disk). A reader then fetches the rest of its chunk. Abandoned
//     writes keep at most four buffers (diskhealth.go), and abandoned reads keep none.
//   - An error of a fetch reaches the readers that wait for it, and nobody later. The next
//     reader starts a new fetch. Only a failed request for a manifest is remembered, for one second.
//   - Images with equal data share a fetch, but each has its own stored object. A reader that has joined
//     the fetch of another image sends only verified bytes, and tries again if that fetch fails. So a
//     damaged or deleted image does not cut the downloads of the others.
//   - Drop removes an object from all tiers, and also its chunks that are on their way into one
//     (drop.go). So readers that come later never get the dropped bytes.
//
// Data that may be lost: every cached chunk, at any time. The cache only has copies. Without a
// manifest, the digest of the first fetch counts as correct. Without a disk tier, such digests
// are lost at a restart.
//
// Lock order, outer locks first. No I/O happens under a lock.
//
//	diskHealth.mu, Store.namesMu, Level.mu, Store.mu, fetchBatch.mu, bufferPool.mu, memoryTier.policyMu, shard.mu, entry.mu
//
// scouts.mu comes before all of them.
//
// No other lock is taken under these: reservations.mu, observedDigests.mu, manifestCache.mu,
// diskChanges.mu, uploadWriter.mu, reader.mu, heapForms.mu, addedForms.mu, wholeReaders.mu, sentChunks.mu.
package cachestore
