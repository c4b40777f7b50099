// Package roster remembers which nodes belong to the cluster, so that a node that is gone is missed.
//
// The gossip knows only the nodes that run. Each node therefore keeps its own list in a file, and compares the list with
// that of a random node from time to time. The roster needs no database, so it also works in front of a Glance, and during
// an outage of the database. It is only for operators: no owner of data depends on it.
//
// A node is missed from the moment at which it leaves the placement, until one of these events:
//
//   - It runs again.
//   - It was drained, or an operator forgets it.
//   - Another node replaces it: a later one with its name, or a new one at its address.
//
// A client node is missed only after a failure, because hypervisors stop without a drain.
//
// Guarantees:
//
//   - Nodes that reach each other arrive at the same list. All compare two entries of a node in the same way: the later
//     start wins, then the later return, then the more certain fate. Clocks only affect the age that operators see.
//   - A node that was down when another one was forgotten does not bring the alarm back, unless more than maxSettled
//     nodes have left since.
//
// The list is lost if all nodes lose their data folders at the same time.
//
// Lock: Roster.mu. It is not held during I/O or calls to other packages.
package roster
