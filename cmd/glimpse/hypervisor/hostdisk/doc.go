// Package hostdisk keeps the disks of images on a hypervisor. A disk has the content that a guest
// sees, also if the image is a qcow2 file. Its blocks of 64 KiB are fetched from the nodes when
// they are read for the first time, and then stored in a folder.
//
// The normal path: Store.Find opens a disk, and Disk.ReadAt reads from the folder. For a missing
// block, it sends a request to a node and returns the data as soon as the block has arrived. Then
// the block is stored. Readers of the same block share the request.
//
// Read-ahead: when a guest boots, the nodes get the order in which it reads the blocks. At the next
// boot of the image, on any host, the first read starts to fetch the blocks in this order. This
// pauses while guests read other blocks. A read that no order expects also fetches the blocks around it, if the link is
// fast. Background completion fetches the rest of a disk.
//
// Layout of the folder:
//
//	lock                 held by the running process
//	format               version of this layout
//	state.sock           tells glimpse disks the waiting reads and the errors; see Store.Publish
//	<sha1>/disk.json     id and size of the image; the name is the SHA-1 sum of the image's id
//	<sha1>/data          content of the disk; missing blocks and zeros are holes
//	<sha1>/checksums     an XXH3 checksum of 8 bytes for each page of 4 KiB; 0 if it is missing
//	<sha1>/completion    exists if the disk is being completed or complete
//	<sha1>/holes         the holes of the disk, if the nodes have described them; see package holes
//
// Blocks in these holes count as stored. Nobody requests them, and they need neither data nor checksums. Until the nodes
// have described the holes, everything counts as data, and blocks of zeros get checksums when they have arrived.
// Earlier versions ignore the file holes, and store the zeros again.
//
// Guarantees:
//
//   - ReadAt returns only correct bytes. The source compares each block with its hash, and ReadAt
//     compares each page with its checksum whenever it is read from the folder. A damaged block is
//     fetched again.
//   - Nodes offer a new disk only after the hash of its image agrees. For other disks, IsDamaged has the result.
//   - A block counts as stored when its checksums are written, after its data. So a SIGKILL loses
//     only blocks that were arriving. A power failure can lose more; their checksums are then
//     wrong.
//   - ReadAt waits during an outage, until a node answers or the context ends. It fails only where the image
//     itself is damaged or has other data now. Disks in the folder are opened without a request.
//   - The waiting reads of a disk share between 1 and 14 retries per second; see retries. They delay neither
//     reads of stored blocks nor the transfers of other disks. When a node returns, they ask again within half a
//     second; see keepRechecking.
//   - Find waits at most some seconds for the nodes. After that, it fails at once until a node answers
//     again, because all of nova-compute stops while it waits for a file.
//   - Requests of guests have priority. They don't wait for a block that is far behind in the
//     response of a background request.
//   - Find returns a new disk only when its image has a hold, so that the data outlives the deletion of
//     the image. Remove ends the hold.
//   - The folder stays within Config.MaxSize. Disks without users lose their blocks first, the longest
//     unused one at the beginning, then incomplete disks. The blocks of deleted images stay. When no
//     block can be dropped, or the file system is full, new blocks are served without being stored.
//   - The memory does not grow with the size of the disks, except for one bit per block: 32 MiB for 16 TiB. The holes of a
//     disk need up to 1 MiB. If there are more, the shortest ones count as data.
//
// Data that may be lost: blocks that nodes can send again.
//
// Lock order: Store.mu, Disk.mu, waitList.mu. No I/O happens under a lock. All goroutines belong to the store or to
// a disk. Store.Close and the removal of the disk wait for them.
package hostdisk
