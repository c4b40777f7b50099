// Package registry defines the metadata of images and the interfaces to the database that
// stores it. A request reads an image through RecordCache, which keeps records in memory for
// a short time (a lease). A write goes to the database first. Then it invalidates the record
// in the caches of all nodes, and returns.
//
// Guarantees:
//
//   - A write is acknowledged only after its commit, so no acknowledged write is lost.
//   - After a write is acknowledged, no node with access to the database returns the old
//     record. Otherwise a client could download a deleted image. Cluster describes how nodes
//     inform each other, and Heartbeat keeps each node in the table of nodes that must be
//     informed.
//   - A record that another program has changed, for example a Glance on the same database,
//     is outdated for at most one lease.
//   - While the database does not answer, RecordCache returns outdated records for at most
//     OutageGrace, so that downloads continue. SavedRecords adds records that no client has asked for.
//   - The data of a deleted image stays as long as a compute host uses it; see Disks.
//   - Reaper removes the data of interrupted uploads, so that no data stays in the stores
//     forever.
//
// RecordCache and Heartbeat have one mutex each. No code holds both, and no code waits for
// the database or another node while it holds one.
package registry
