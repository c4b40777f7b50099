// Package file stores images in one or more local folders, with the same layout as Glance:
// one file per image, at file://<folder>/<name>. An upload writes a hidden temporary file,
// syncs it, moves it to its final name and syncs the folder.
//
// Guarantees:
//   - A file has its final name only when it is complete and durable. So a crash leaves no
//     damaged image. Without hard links, an empty file reserves the name for a moment.
//   - An upload never replaces an existing file.
//   - The store opens nothing outside its folders, whatever path a location contains. So
//     users can't read other files of the node.
//   - With a Registry, the store does not use a folder whose file system is not mounted. So
//     images are not reported as missing, and uploads do not disappear below a later mount.
//
// A crash can leave temporary files behind, which Pending lists. If a network file system
// hangs, so do the goroutines that read from it; backends.Limit limits their number.
package file
