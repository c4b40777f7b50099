// Package compression sends image data in the content codings zstd and gzip.
//
// A Body is a filter over the ordinary body of a download (body.go). All data passes through it, with the checks of the
// cache. For each chunk, the filter sends the compressed form from the cache instead of the data. A job makes a missing form,
// once for all clients and a few chunks ahead of them (service.go). Service.Shrinks decides whether an image is worth it
// (estimate.go).
//
// Guarantees, and the failure that each one prevents:
//
//   - A response is one zstd frame or one gzip member, which consists of independent blocks (codec.go). urllib3 ignores errors
//     in later gzip members, and before 2.6 it fails if a read ends between two zstd frames.
//   - The end of the stream has the checksum of the data that has passed the filter, and follows only if the ordinary body has
//     ended without an error. So a decoder finds a wrong form and a missing end.
//   - The first 1/256 of each chunk is not compressed. So the first byte waits for no job. And 64 KiB of a response stand for
//     at most about 20 MiB, which matters because urllib3 before 2.6 decodes all that it has read at once.
//   - If a form is late or has no space in the cache, its chunk is sent uncompressed. So the download continues.
//   - Jobs read only data that the cache has or is fetching. So the image store sends nothing more.
//
// Data that may be lost: every form, at any time. The next download makes it again.
//
// No other lock is taken under Service.mu or checkpoint.mu.
package compression
