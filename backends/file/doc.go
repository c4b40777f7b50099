// Package file stores images in one or more local folders, with the same layout as Glance:
// one file per image, at file://<folder>/<name>. An upload writes a hidden temporary file,
// syncs it, moves it to its final name and syncs the folder.
//
// Guarantees:
//   - A file has its final name only when it is complete and durable. So a crash leaves no
//     damaged image. Without hard links, an empty file reserves the name for a moment.
//   - An upload never replaces an existing file.
//   - The store opens nothing outside its folders, whatever path a location contains. So
//     users can't read other files of the node. The same holds for the targets of symbolic links.
//   - With a Registry, the store does not use a folder whose file system is not mounted. So
//     images are not reported as missing, and uploads do not disappear below a later mount.
//   - No call waits for a silent folder longer than its context and the timeout allow. Each folder has its own gate, so
//     the other folders keep working. Every fault of this node's access is backends.ErrUnavailable.
//   - A hanging file, or one hanging kind of calls, blocks no other. Only the checks make a folder unusable.
//
// A system call that the store has abandoned can still take effect:
//   - A read fills a buffer of the store, never that of the caller.
//   - A write can copy whatever the caller's buffer holds by then, but only into a temporary file that never gets a name.
//   - A link fails after Abort, and replaces nothing. Cancel returns an error until the call has returned.
//   - An unlink removes whichever file has the name. Delete then fails without a retry, and LateDeletions lists the name.
//
// A crash can leave temporary files behind, which Pending lists.
package file
