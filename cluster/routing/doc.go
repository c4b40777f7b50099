// Package routing decides from which node the cache reads data that is missing on this node.
//
// Each node has three cache levels. The client level serves the node's own clients. The zone
// level serves extents that this node owns in its zone. The home level serves extents of
// which this node is the home owner; only it reads the origin. A client level reads from the
// zone owner, a zone level from the home owner. If this node is the owner itself, the next
// level is a call in the same process.
//
// # Before the next level
//
// Before a level fetches data from the next one, it asks other nodes in parallel whether
// they already have the data (peer query, at most Config.QueryTimeout). This keeps the
// origin at one read per byte while the list of nodes changes. The query goes to:
//
//   - the owner before the last change of ownership, and the next two candidates,
//   - nodes that requested the same extent in the last seconds,
//   - the owner under the object's former key, if the object was hashed in the meantime,
//   - at the home level, the node that received the upload. While that node still has some
//     of the chunks, the origin is read chunk by chunk.
//
// If two nodes query each other for the same extent, the node with the smaller id fetches
// the data, and the other one follows its fetch. A node that misses three queries in a row
// is skipped for five seconds.
//
// # Chains
//
// An owner records which fetches have asked for each chunk (chainorder.go). It sends the chunk to the first one, and tells each
// further one to follow an earlier one, its relay (chain.go, relay.go). The order is new for each chunk. So a node with many
// clients asks later, comes last, and passes on less. A follower that leaves a dead or slow relay (relaywatch.go) gets the source
// of that relay, and its own followers notice nothing. Only downloads join chains; see chunk.WithBulk.
//
// # Slow and failing owners
//
//   - If the first byte of an owner is late, the router sends a backup request to nodes that
//     may have a copy (a hedged read), within Config.HedgeBudget. If an answer stalls in the
//     middle, it always does so, up to 32 times at once. A backup never starts a second
//     fetch from the origin.
//   - If an owner fails during an answer, the next candidate continues at the same byte.
//   - An owner that can't reach the next level sends its readers to the next candidate. So does an owner with a slow database, if
//     the reader has another way. An owner that can't read its store stays the owner, and reads through another node (readers.go).
//   - If a chunk has a wrong digest, the nodes that sent it check their copies. The chunk is
//     then fetched again, from those nodes last.
//   - The next candidate works for an owner with a much slower link (slownodes.go).
//   - A warming owner has not received its extents yet. Readers ask the previous owners
//     first.
//
// # Stores of other zones
//
// A node measures what each store of another zone delivers (deliveries.go). If a manifest proves the data, a stream continues from
// a store that delivers much more (sourcechoice.go). A node learns an unknown rate in a trial: it reads needed data from that
// store. Only a crawling or long transfer causes a trial. The store that a stream leaves may have read the rest of its range in vain.
//
// # Copies
//
// A node keeps a copy of a popular extent that it does not own: after two reads by its
// clients within ten seconds, or if the owner reports that two nodes read it. The home
// owners of a new upload fetch their chunks in the background (UploadFetcher).
// Each node reports the reads of its clients to the owners, so that their full disks keep popular data (reads.go).
//
// # Guarantees
//
//   - A stream returns every byte once and in order, or ends with an error.
//   - A request never waits for itself: a node answers as the kind of owner that the request
//     names, whatever its own list of nodes says, and each level waits only for the next
//     one.
//   - A follower waits only for a fetch that has its buffer and is earlier in the same chain. It waits for no slot. So chains add
//     no circle of waits, also across images. Only Store.Drop can replace a fetch under its id; relaywatch.go then ends the wait.
//   - A relay sends the end of a chunk after its own check. So only the first node behind a wrong sender blames a node.
//   - A node that is not a home candidate reads the origin only if no candidate can. Clients
//     never read it for others, and nodes of edge zones only if its store has a zone.
//
// The origin may send data twice if nodes disagree about more than one change of ownership,
// or if a node does not answer a peer query in time. Recent requesters, popularity and
// uploading nodes are remembered for a short time and in bounded memory.
//
// # Locks
//
// hedgedStream.mu, then latencyTracker.mu. All other locks are innermost. No lock is held during a call out of the
// package, except for Config.Slowdown.
package routing
