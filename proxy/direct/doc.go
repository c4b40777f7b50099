// Package direct chooses the node from which a client downloads an image, past the load balancer.
//
// For each download, the node that got the request asks some nodes of the client's zone for an Offer. It announces the
// download to the best one, and redirects the client there. The redirect has a ticket, with which the target recognizes
// the download.
//
// Guarantees:
//   - A target has answered during this request, over the authenticated connection between nodes. So a node that has
//     stopped is never chosen, also before the gossip knows it. Nodes of 0.3.0 and earlier make no offers.
//   - A target checks callers in the same way as this node, and never trusts headers.
//   - A client gets plain HTTP only if it has used plain HTTP, and a loopback address only on the machine of the target.
//   - The targets remember which announced downloads have not arrived. So a client that repeats its request gets another
//     target, through whichever node it asks.
//
// A ticket is no permission. All state is in memory and bounded, and its loss only spreads the load less evenly.
package direct
