// Package nbd serves a disk to qemu, read-only, with the NBD protocol on a unix socket.
//
// A client may open several connections and send several requests at the same time on each of them.
// Negotiation is fixed newstyle. Clients can select structured replies, and then the context base:allocation, which tells
// them the holes of the disk.
//
// Guarantees:
//
//   - Only the user of the process may connect, and the members of one group if that is requested.
//   - A request that can't be served yet waits. It fails only if the disk reports an error.
//   - If the process ends, connections end without a reply. With the option reconnect-delay, qemu then
//     connects to the next process and repeats its requests.
//   - A connection uses at most 32 MiB of memory for the data of its replies, and runs at most 512 reads.
package nbd
