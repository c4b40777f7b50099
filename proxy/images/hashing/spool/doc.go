// Package spool keeps entries on disk until they are processed, for example until the database
// answers again. Each entry is a file with a checksum and a number.
//
// Guarantees:
//
//   - An entry survives a crash of the node and a power failure as soon as Add has returned.
//   - Load returns the entries in the order of Add. It removes entries that were not written
//     completely.
//   - The entries never need more than the limit. Add refuses further ones, and those for which the
//     disk has no room.
//
// An entry can come back after Remove if the power fails. So it must be harmless to process an
// entry twice. A Spool has no locks.
package spool
