// Package swift stores images in OpenStack Swift, or in Ceph's gateway with the same API.
// Locations and objects have the same format as in Glance. A small image is one object. A
// larger one is a dynamic large object: a manifest at <container>/<name> and numbered
// segments in the same container. Glance can read and delete these images. This package can
// also read and delete other dynamic and static large objects.
//
// The first Write creates an empty marker object, <object>/g<upload>.upload. Each part becomes
// a segment, and several are sent at the same time. Commit and Cancel wait for them.
// Commit creates the object and then deletes the marker. The part <upload> is
// random, so parallel uploads never touch each other's segments. If Commit does not find the
// marker, another node has aborted the upload, and Commit removes its object again.
//
// Guarantees:
//   - An object is committed only when the server sees all its segments. Servers build a
//     large object from a listing, which can be outdated. The object has its size in the
//     metadata, so an incomplete listing causes ErrUnavailable instead of a shorter image.
//     So an upload also fails if the server's name moves to a server without its first segments.
//   - A read returns the bytes of one version. The validator is the size with the ETag: the
//     MD5 of the bytes, or of the MD5s of all segments. With more than 10,000 segments there
//     is no ETag, and the validator contains the time of the manifest. The store compares
//     the validator at the beginning of the response and before the last bytes.
//   - Damaged transfers are detected, because each segment is sent with its MD5.
//   - The store uses its current credentials only for objects that it wrote itself. For
//     locations that users may have written, it uses only the credentials in the location.
//     It sends credentials only to the server in the configuration or in
//     Config.OtherAuthURLs.
//   - Errors contain no text from servers or from the library, which could contain secrets.
//
// Servers need much more time for a large object than for its segments. So after the first
// range, the store reads the segments directly. It checks each segment against the listing.
// By default, Swift sends only one segment per second after the first ten of a response
// (rate_limit_segments_per_sec). Reads of ranges, as the cache makes them, stay below this
// limit. Glance reads an object with one request. So an upload of a known size uses smaller
// segments than the configured ones only as far as this limit causes no pause.
//
// Data that can remain or be lost:
//   - A crash leaves segments behind. Pending finds them by the marker, or by the missing
//     object.
//   - A crash during Abort or Cancel leaves segments that Pending does not find, if the key
//     has another object.
//   - Swift checks If-None-Match before it stores an object. If two nodes commit the same
//     key within milliseconds, both succeed and the later object remains. So an upload asks
//     the registry before it writes the object with Glance's name.
//   - In a TenantStore, Pending does not find unfinished uploads in the accounts of users.
//     Abort needs their location.
//
// The library ncw/swift is used for logins only. Its other requests start a goroutine for
// each Read, read the bodies of errors without a limit, and send the token to the targets of
// redirects.
package swift
