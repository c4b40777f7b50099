// Package operations uploads, downloads, copies and deletes images. It is above the cache: it reads through it and gives it the
// chunks of uploads. It knows nothing about HTTP. Package origin, below the cache, reads the image stores.
//
// The package has five parts. Each one uses only parts below it in this list:
//
//   - Downloader finds and opens the data of an image (data.go). It uses no other part.
//   - Copier copies, converts, renames and verifies stored data (copy.go).
//   - Uploader writes new objects (upload.go).
//   - Locations records the locations that callers add or remove (locate.go).
//   - Deleter removes images and data (delete.go).
//
// A download stays in data.go until its first byte: Downloader.Data asks origin.Resolver for a location. Data.Download
// then opens the object of this location in the cache, or tries the next location.
//
// An upload passes through these steps: the registry notes an attempt with a lease. The body is read once; each buffer goes to
// the hashes, to the format inspection, to the store and to the cache. When the store has committed the object, the registry
// makes the image active, and the cache publishes the chunks.
//
// With HashAfterUpload, md5 and sha512 are not computed meanwhile. The transaction that makes the image active also adds it to
// the queue of package hashing. Signed images are always hashed at once.
//
// A store of another zone works like any other one, except for the removal of data; see farstores.go.
//
// Objects get the names that Glance uses where that is safe; see names.go.
//
// A store with the option store_as: raw gets the raw disk in a qcow2 file; see rawupload.go and convert.go. If that is
// not possible, the store gets the file; see keepfile.go.
//
// Guarantees:
//   - An upload is acknowledged when both the store and the registry have it. A failure before that leaves the image queued.
//     The attempt removes its data, or else the reaper does.
//   - A copy in a store is removed only if another copy of the image is complete.
//   - Stored data is deleted only if the registry permits it, and never while an image names it: see registry.Disposer.
//
// Locations that callers add (locate.go): a URL scheme may not lead into this node. Every refusal has the same text, "Invalid
// location", so that callers can't explore the network. In Glance, such callers can name any object that its credentials can
// read. Here, a caller that is neither admin nor service may name no object of the configured stores, except the snapshot that
// Nova has written for this image. Locations are compared by store, container and key; see image.Location.
//
// Data that may be lost: the data of an upload that was not acknowledged.
//
// Locks: an upload has one for the buffers of the current part and one for the cache. None is held while the body is read.
package operations
