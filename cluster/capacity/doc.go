// Package capacity finds the nodes that can send much less than the others.
//
// Each node judges only itself, and tells the others if it is slow (messages.go). So all nodes agree. A node checks itself when a
// storm begins, and when its data waits for the network (monitor.go). It compares its rate with that of five other nodes
// (check.go). Slow receivers cause a low rate too. So the node makes three other nodes read filler, and counts the bytes of all its
// connections while the link is full (probe.go). Work in the background can leave a full link to the clients (storm.go).
//
// Guarantees:
//   - A node becomes slow only after two probes have filled its link or reached its limit, and other nodes have just delivered more.
//     Slow clients, a slow store and one slow peer fill no link. So two nodes alone find only limits.
//   - Equal nodes have a slowdown of exactly 1, also with noise. So have faster nodes and hypervisors.
//   - An idle node causes no traffic. If it is slow, it sends one probe and one message to each node per minute.
//   - Only the direction from the node is measured.
//
// Nothing is saved: after a restart, a node counts as usual. No other lock is taken under Monitor.mu.
package capacity
