// Package remote reads images from the Image API of another region, for the import method
// glance-download.
//
// The endpoint comes from Keystone's catalog. The requests have the token of the user, so a user
// can only import images that the user can download there.
//
// Guarantees:
//   - The data ends with io.EOF only if it has the size and the hash of the remote image's
//     record. The hash is os_hash_value, or else the MD5 checksum.
//   - The token goes to Keystone and to the endpoint only. No error contains it.
//   - Only properties with a configured prefix are copied, and none that belong to the service.
package remote
