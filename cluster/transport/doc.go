// Package transport carries requests between nodes: data of the cache, inventories,
// invalidations and member lists. It holds the client, the server and the frame format.
//
//	Client.OpenRange ── slot ── circuit breaker ── connection ── message ──► Server
//	stream.Next      ◄── order and range ◄── checksum ◄── frames ◄── LocalCache
//
// A request is an HTTP POST with a JSON message. The answer is a sequence of frames.
// Each frame has a header of 12 bytes, a head and data:
//
//	type 1 | flags 1 | head bytes 2 | data bytes 4 | crc32c 4   head   data
//
//	opened   the node serves the range
//	piece    data of one chunk, with the chunk's digest if it is known: at most 64 KiB, or
//	         a long piece without a checksum
//	zero     a piece that contains only zeros, without data
//	waiting  no data yet, but the node works
//	end      the node has sent the whole range
//	error    the reason why the answer ends early
//	answer   the complete answer to a call such as Stat or ListObjects
//
// The table in calls.go has all requests besides those for ranges, with their sizes and slots. Other packages send
// their questions with Client.Ask, and answer them through Server.Handle.
//
// # Guarantees
//
//   - The client returns only the next byte of the requested range. Otherwise the call fails
//     with cluster.ErrUnreachable, and the connection is closed.
//   - Every frame has a checksum. It does not cover the data of long pieces: the cache compares
//     each chunk with its digest, and TLS protects the data on the network. The client requests
//     long pieces only for objects of known size, whose chunks the cache verifies. So each node
//     verifies a byte once, writes it to the network without a copy, and reads it directly into
//     the memory of the caller.
//   - A waiting node sends a frame every Heartbeat. So the client can distinguish a node
//     that waits from one that is gone: it gives up after one second of silence, or if a
//     frame takes longer than FrameTimeout. While other answers are late, it waits up to four times as long (stall.go).
//   - Requests have separate slots for each kind of owner, on both sides. A zone owner
//     waits for home owners, and a home owner waits only for the origin. With common slots,
//     nodes that use up each other's slots would wait in a circle. A server without a free
//     slot answers 503, and the client tries again. The client also has separate slots for each store, and the server
//     gives no store all of its slots.
//   - After three failures in a row, the client skips a peer for Cooldown.
//   - With certificates, each connection belongs to a node of this cluster (package ca),
//     and a message must come from the node that its certificate names. Without
//     certificates, both sides accept only loopback addresses, and the node adds a check of the account (package
//     loopback).
//   - Connections, requests, headers and the memory for a frame are bounded before
//     anything is allocated.
//   - When a client disconnects, the context of its request ends. The server uses net/http,
//     because a request of fasthttp would continue to fetch data that nobody reads.
//   - Secrets don't cross the network: Object.Ref is opaque, and errors cross as numbers.
//   - Nodes of different versions work together. A client skips frame types from 0x80 on.
//     Heads may become longer, and unknown fields of a message are ignored. A node uses
//     other new features, such as compression, only if the message offers them. A node
//     answers 404 to an unknown path.
//
// Any answer may get lost at any byte; the caller then asks another node.
//
// # Locks
//
// Client.mu and stream.mu. Neither is held during I/O or while the other is locked.
package transport
