// Package mount offers the disks of images as files in a folder, before this host has their data. The
// folder is Nova's image cache, _base. The mount covers the real folder and passes all other files
// through to it.
//
// The normal path: Nova looks for the file <SHA-1 of the image's id>. The real folder does not have it, so
// fileSystem.Lookup asks Disks for it. The file then has the content that a guest sees, and reads wait for
// data that has not arrived. Without such a disk there is no such file, and Nova downloads the image. The same
// happens on a host where a new disk would do harm; see novaHost.
//
// Hidden files in the real folder keep the state, so the process that serves the folder (the worker) has
// none:
//
//	.glimpse-disk-<sha1>            an offered disk: an empty file with its size, owner, mode and times
//	.glimpse-removed-<inode>        a file that was deleted while it may be open
//	.glimpse-removed-<inode>-<sha1> the same for a disk
//
// A worker can end at any time, and the next one continues without an error for readers and writers:
//
//   - A process that never touches the folder keeps three descriptors: /dev/fuse, the folder below the
//     mount, and memory for requests. This process is systemd, or else the parent of the worker. If this parent ends, the
//     next one takes the descriptors from the worker.
//   - The worker reads requests directly into that memory. A new worker answers those that are left.
//   - The kernel knows files by their inode number in the real folder. The new worker finds them there.
//   - The new worker finds the open disks in /proc. They count as used, also if nobody reads them.
//   - An operation that a new worker repeats has the same result. Its answer is complete in the memory
//     before it is sent, and is then sent again instead of repeating the operation.
//
// Reads of disks wait until their data arrives or the reading process ends. They fail only where the image itself is
// damaged. They never use up the memory for requests: beyond maxReadsInSlots, a waiting read keeps only an entry in
// parkedReads.
//
// Survey looks at a mount from another process, for glimpse disks.
//
// Data that may be lost: none. Files of the real folder are as safe as without the mount.
//
// Lock order: no function holds two locks, and no I/O happens under a lock.
package mount
