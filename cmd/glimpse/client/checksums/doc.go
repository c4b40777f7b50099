// Package checksums finds the hash of a file in the list that its vendor publishes, and verifies the OpenPGP signature of the list.
//
// Guarantees:
//
//   - With a keyring, only text that one of its keys has signed is read. Lines before and after an inline signature are ignored.
//   - A key counts if it is not revoked, and had not expired when it signed. So the lists of earlier releases stay usable.
//   - Only SHA-256 and SHA-512 are returned. A list with two different hashes of one algorithm for the file is refused.
//
// A signature does not show that a list is the newest one.
package checksums
