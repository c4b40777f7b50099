// Package push uploads a file or a stream as a new image. It detects the disk format,
// creates the image, sends the data to the nearest node, and compares its own hash with the
// one in the image's record. The service can also download the data from a URL, or store it in
// several stores. Then the push starts an import and waits for its task.
//
// Request prepares a vendor's file for the push. It compares the file with an expected hash, and looks for an image of the same
// file. Then the package unpack identifies and unpacks the file. Downloads and unpacked disks are temporary files without a name.
// A disk from a URL always passes the import plugins of the cloud, or the push warns (plugins.go).
//
// With Replaces, the image is a build of the package swap (build.go). It stays hidden until all checks have
// passed, and takes the access of the build that it replaces (access.go).
//
// Data travels as zstd, unless the link is fast or the file does not shrink (compress.go). Zeros always shrink, so the
// push follows the progress of the node (window.go).
//
// Guarantees:
//
//   - A service without compressed uploads gets plain data, also behind the same load balancer. The push keeps the
//     start of a stream until a node has confirmed the compressed upload.
//   - A file with another hash than expected leaves no image. The client checks by itself unless the service says that it does.
//   - With Replaces, a withdrawn file is not shown again. An image that exists never gets wider access (existing.go).
//   - An empty source leaves no image, unless the user has asked for an image without data. Neither does a file whose
//     tables show that it holds only a part of its disk (whole.go).
//   - If the push is interrupted, or its image is known to be incomplete or wrong, it deletes the image. If that fails
//     too, the error names the image.
//   - A missing answer deletes nothing. After the last byte, and after the start of an import, the push waits for the
//     outcome. If the outcome stays unknown, the image stays, and the error says what is known (outcome.go).
//   - A file whose content changes during the push leaves no image. Neither does a disk that qemu writes (source.go).
//   - If a response is lost, the push finds its image again, because the client chooses the
//     id. A lost response never leads to a second image.
//   - The parts of a file go only to an address that leads to one node. If they still reach several nodes, the push
//     sends the file again in one request.
//   - If the token expires during the upload, the push renews it once and sends the data
//     again. A stream can be sent again only if nothing was read from it.
package push
