// Package membership maintains the list of nodes of the cluster by gossip.
//
// It runs hashicorp/memberlist. Each node describes itself to the others in at most
// MaxMeta bytes. From these descriptions, each node builds its own placement map and
// notifies its watchers of each change.
//
// Guarantees:
//
//   - Nodes that can reach each other arrive at the same placement, also after a partition.
//     A node keeps trying to join configured nodes, and those that failed in the last day.
//   - A node that restarts is a member again at once, also at another address, because
//     memberlist sees each start as a new member. If two nodes use the same id, all nodes use
//     the later start.
//   - Messages with another cluster label or an unknown key are counted and dropped. The log
//     has at most one line a minute for each reason and address, so strangers can't fill it.
//   - Without keys, other accounts of the machine can neither send nor receive gossip; see localTransport.
//   - A trial has a label of its own, so nodes of all versions that are no trial drop its messages.
//   - Gossip keys can be rotated without losing messages, if each step is done on all nodes
//     before the next one. If a node was forgotten, Strangers names the other side on both sides.
//
// Limits:
//
//   - Two nodes may have different placements until a change has reached both, and for as
//     long as a partition lasts. Correctness must not depend on the placement.
//   - A live node that does not answer for some time counts as failed. The profile sets the
//     time.
//   - Anyone with a gossip key can forge the description of a node.
//
// memberlist reports rejected messages only in its log lines. log.go recognizes the texts of
// the version in go.mod, and a test causes each kind.
//
// Lock order: the locks of memberlist, then Members.mu, then coordinates.mu or gossipLog.mu.
// Members.mu is not held during calls to other packages.
package membership
