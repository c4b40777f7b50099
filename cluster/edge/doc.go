// Package edge connects edge zones to the cluster. Nodes of other zones can't open connections
// to an edge zone.
//
// An edge zone has its own gossip. Each of its nodes opens links to two nodes of other zones,
// the core nodes. A link is a connection over which the core node opens streams (yamux) back
// to the edge node. All other nodes reach the edge node through a core node with a link:
//
//	edge node ── link ──► core node H1 ◄── relay ── core node H3
//	          ── link ──► core node H2
//
// TLS runs from end to end inside the stream, so the node with the link can't read or change
// the data. Every two seconds an edge node sends its description over its links, and receives
// the list of core nodes. Core nodes exchange the edge nodes that they know every three
// seconds, and forward changes at once.
//
// Guarantees:
//
//   - Edge nodes know the nodes of other zones within about 2 s, and the other zones know an
//     edge node as soon as it has a link.
//   - A failed link is replaced within seconds, by a link to another node if necessary.
//   - Without any link both sides continue. The edge zone keeps the last list of nodes. The
//     other zones drop the edge nodes after 45 s.
//   - An edge node can describe only itself, so a node can't announce false descriptions of
//     others. Sequence numbers prevent older descriptions from replacing newer ones.
//   - Invalid lists are counted and ignored.
//
// A stream may break at any byte. Nodes of versions without links reject them, so an upgrade
// begins with the core zones.
//
// Lock: Connector.mu. It is not held during I/O or calls to other packages of Glimpse.
package edge
