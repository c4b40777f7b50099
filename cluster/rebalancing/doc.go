// Package rebalancing copies cached extents between nodes, without a request of a client.
//
// The Rebalancer copies extents to their new owners after a change of the placement: to a node that
// joins, from a node that drains, and from the remaining copies of a node that failed. The Replicator
// keeps a second copy of each extent that clients of a zone read often, on the node that would be the
// next owner in this zone. So clients continue there if the owner fails.
//
// The receiving node always fetches the data. It asks the other nodes which extents it should have,
// and copies the chunks one by one, within the limits of the service (pause.ForBytes). A draining node asks the others to do that at
// once:
//
//	receiving node                                      other node
//	  FetchOwned, WarmUp ── which chunks are mine? ──►  ListObjects
//	  KeepCopies         ── what is popular? ────────►  ListPopular
//	                     ── read, only if resident ──►
//	  TakeOver           ◄── copy your extents ───────  HandOver
//
// A node that joins is in the state warming: it owns extents, but readers ask their previous
// owners first. WarmUp ends this state when the node has its extents, or after ten minutes.
//
// Guarantees:
//
//   - One minute after the nodes have noticed that a node joined, failed or drains, each owner has
//     the chunks of its extents that another node of its zone has, and popular extents have their
//     second copy where the disk has room. The nodes must reach each other in the last half of that minute. If the
//     network or the limits of the services need more than a few seconds for the data, add that time.
//   - The origin is never read, because only resident chunks are copied.
//   - A pass of the Rebalancer is complete only if every node answered, its zone agreed about the owners,
//     and the placement did not change. So a node does not become ready without its extents because
//     others did not know it yet.
//   - A chunk is copied once. If a client reads it at the same time, both share the transfer.
//     Its digest is checked.
//   - Owners in a zone copy from nodes of their zone. Only home owners also copy from other
//     zones, to save WAN traffic.
//   - Nodes of versions without this protocol don't delay the others.
//
// The minute consists of Config.SettleTime (3 s), the interval of the passes (2 to 6 s), and the
// delay after a failed pass (15 s or less).
//
// A second copy has the chunks that the owner has. While the extent is popular, the cache treats it
// as recently used, but ranks it below all data in use that the node owns. A full cache may evict or refuse it,
// and the node then tries again, after growing delays. A node makes no copies beyond Config.RoomForCopies.
// Nodes remember for two minutes which extents were popular, also if the owner that knew it has failed.
// If all nodes of a zone restart, they forget it.
//
// Any chunk may be lost on the way. The node then fetches it when a client reads it. Previous
// owners keep their copies until the cache evicts them.
//
// Locks: Rebalancer.mu and Replicator.mu. Neither is held during calls to other packages or while the
// other is locked.
package rebalancing
