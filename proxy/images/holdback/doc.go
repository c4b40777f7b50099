// Package holdback keeps the end of a download from its client until the hash of the whole file agrees with the record.
// Nodes with a database use it for images that they have never hashed, and nodes in front of a Glance for all images.
// Each kind of node brings its own Check.
//
// Guarantees:
//   - The last byte follows only after Check.Wait has succeeded. So no wrong file arrives complete.
//   - A download does not run ahead of the hash. Otherwise the hash would read evicted data from the store again.
//   - A waiting download sends one byte in each second, so that no load balancer takes its connection for idle.
//   - For an hour after a wrong hash, the end of the file follows only together with its start. A client that was cut
//     may have wrong bytes, and would get the rest from a correct copy.
//
// Locks: each body has one, which only orders Close against the start of a goroutine.
package holdback
