// Package checksums finds the hash of a file in the list that its vendor publishes, and verifies the OpenPGP signature of the list.
//
// Guarantees:
//
//   - With a keyring, only text that one of its keys has signed is read. Lines before and after an inline signature are ignored.
//   - A key counts if no keyring revokes it, and if it had not expired when it signed. So the lists of earlier releases stay usable.
//   - A keyring never arrives over plain HTTP. Text inside of a key, such as in a certification, adds no key.
//   - A name that the user has typed wins. A name from the file's server selects a hash only together with a warning.
//   - Only SHA-256 and SHA-512 are returned. A list with two different hashes of one algorithm for the file is refused.
//
// A signature does not show that a list is the newest one.
package checksums
