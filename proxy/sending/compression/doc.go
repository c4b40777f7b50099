// Package compression sends image data in the content codings zstd and gzip. It also has both ends of a compressed
// upload: the frame that a client builds (frame.go), and the decoder and the progress on a node (uploads.go).
//
// A Body is a filter over the ordinary body of a download (body.go). All data passes through it, with the checks of the
// cache. For each chunk, the filter sends the compressed form from the cache instead of the data. A job makes a missing form,
// once for all clients (service.go). Service.Shrinks decides whether an image is worth it (estimate.go).
//
// A download waits for a job only if its connection needs longer for the saved bytes than the job takes (pace.go). It then keeps
// jobs running a few chunks ahead. Other downloads send the chunk uncompressed, and leave the job to a time with free processors
// (background.go). A download that has not measured its connection yet sends the first quarter of the chunk uncompressed, and can
// then continue with the rest of the form (probe.go).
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
//   - No job makes a form that the cache has just lost. So a small cache does not cause the same work for every client.
//   - The cache checks a whole form before its first byte is sent. So a damaged form only counts as missing.
//   - Jobs read only data that the cache has or is fetching. So the image store sends nothing more.
//
// Data that may be lost: every form, at any time. A later download makes it again.
//
// No other lock is taken under Service.mu, Uploads.mu or checkpoint.mu.
package compression
