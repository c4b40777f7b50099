// Package s3 stores images in a bucket of Amazon S3 or of a compatible server, such as
// Ceph's radosgw, versitygw or MinIO. The first Write begins a multipart upload. Each part
// is sent from the buffers of the caller, again if the server was unavailable. Commit
// completes the upload. Several parts can be sent at the same time.
//
// Guarantees:
//   - An object becomes visible only when it is complete, because S3 combines the parts at
//     the end.
//   - A read returns the bytes of one version. The store sends If-Match, and checks the
//     object again before the last bytes.
//   - Cancel repeats its request until the server no longer lists the upload. So no parts
//     remain that cost space. Without the right to list parts, Cancel sends one request.
//   - The store uses its current credentials only for objects that it wrote itself. For
//     locations that users may have written, it uses only the credentials in the location.
//     All requests go to the configured endpoint.
//
// TLS protects the bytes of a part. Without TLS, the server compares them with a CRC32. This finds
// damage, but no attacker: the digests of the chunks do that at the next read. Some servers refuse
// these forms: a bucket with Object Lock needs a checksum also over TLS, and older servers know no
// CRC32. The store then sends the part again in the next form, and keeps the form that works
// (checksums.go).
//
// An upload must not replace an existing object. Amazon, versitygw and MinIO guarantee this
// with If-None-Match in CompleteMultipartUpload. The radosgw of Ceph 16 accepts this header
// and replaces the object anyway. A test of the server would leave objects in the bucket. So
// the store claims the ability NoReplace only for Amazon's hosts, or if the configuration
// says so. Without it, the store checks for the key before the start and before the end of
// an upload, as Glance does. Two writers of the same key can then both succeed.
//
// Locations have the same format as in Glance. They contain the credentials, because Glance
// before 2026.2 can't read other locations. Credentials with ":" or "@" are omitted, because
// Glance can't parse them.
//
// If the response to the beginning of an upload is lost, so is the id of the upload. It has
// no parts, and Pending lists it.
package s3
