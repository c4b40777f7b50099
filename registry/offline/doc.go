// Package offline keeps what a node needs to serve the images of its zone without the database, also after a restart.
//
// Run compares stamps with the database in one statement, and reads only the images that differ (follow.go). So Run also finds
// the changes of a Glance and missed invalidations. Records, members, pins and hashes are in memory and in one file for each
// image. Manifests are only in files. The state file has the time of the last comparison and the values of Remember (files.go).
// The saved data answers only while the database does not (fallback.go).
//
// Guarantees:
//   - The grace counts from the start of the last comparison. A restart or a clock that goes back returns no used time. Only
//     the time between two boots of the machine depends on the wall clock (clock.go).
//   - After Invalidate has succeeded, no crash brings the record back. Invalidate needs no free space, and waits for the folder
//     only if the image has a file.
//   - The files count only if the previous start of the node has maintained them. Another version, or another configuration,
//     may have acknowledged invalidations without them.
//   - No file contains credentials of a location, or anything about a token.
//   - Files are encrypted and authenticated with a key from the login of the database. So the cluster secret is readable only
//     for those who could read it in the database, and files that are damaged or belong to another URL don't count.
//   - Hashed data never loses its check: a missing manifest is an outage.
//
// All files may be lost. The node then needs its database.
//
// Locks: Records.mu is never held during I/O. The gate runs one change of the folder at a time, also an abandoned one.
package offline
