// Package direct chooses the node from which a client downloads an image, past the load balancer.
//
// The node that gets a download request asks the nodes of the client's zone for an offer (choose.go). It leaves out the nodes that
// the client may not reach or trust (selection.go). It announces the download to the node that would end it first (balance.go),
// and redirects the client there with a ticket. The target notes whether the client arrives (target.go). So the target learns which
// networks reach it (path.go). It also learns to which clients its large packets get lost (losses.go). A file keeps these results
// (memory.go). The list of nodes for glimpse pull takes its TLS addresses from the same offers (addresses.go).
//
// Guarantees:
//   - A target has answered during this request, over the authenticated connection between nodes. So a node that has
//     stopped is never chosen, also before the gossip knows it.
//   - A target checks callers in the same way as this node, and never trusts headers.
//   - A client gets plain HTTP only if it has used plain HTTP, and a loopback address only on the machine of the target.
//   - A client that has not arrived gets its repetition served, through whichever node it asks. If clients share an address,
//     another one can take that turn. Then the fourth attempt is served at the latest.
//   - A target takes one download at a time from a network, unless a client has just arrived from there. So a target that a
//     network does not reach costs one download, also in a storm.
//   - In a storm of one image, the clients of up to 64 equal targets differ by at most one, unless a request runs out of rounds.
//     A slower target gets fewer clients. The only client of an image prefers a target with the data (samples.go).
//
// A ticket is no permission. All state is bounded. After its loss, each target is tried again with one download.
//
// No other lock is taken under Service.mu or target.mu.
package direct
