// Package upstream makes another Image service the registry of this node: a Glance, or a Glimpse. The node then needs
// neither a database nor a service user. It asks the upstream service for the permission to download an image, keeps the
// data in its cache, and forwards all other requests.
//
// New connects these parts. Each part uses only parts in earlier rows. A question that a node asks itself is the
// exception: the question goes to Service.answer, like that of another node.
//
//	Part          File          Job
//	Client        client.go     sends the requests, and knows whether the upstream service works
//	permissions   access.go     decides who may download an image
//	Responses     read.go       shares records and schemas between clients with the same identity
//	CachedData    cached.go     lists and drops the data in the cache
//	nodes         question.go   asks the nodes of the cluster
//	fetcher       ranges.go     requests a file or a range
//	folder        folder.go     limits the calls to the disk, and knows its free space
//	Copies        copy.go       writes, keeps and removes the copies of files
//	Readers       source.go     elects the node that reads a file, and reads from that node
//	Downloads     body.go       gives a permitted client the checked file
//	Disks         disks.go      finds and holds complete copies for compute hosts
//	Forwarder     forward.go    passes on all other requests
//
// A download passes through these steps: Downloads.File asks for the permission of the caller. File.Open reads the data
// through the cache. The cache asks Readers.OpenRange for chunks that no node has. One node of the cluster, the reader
// of the image, gets the call Copies.OpenCopy. The reader then reads the whole file, or only a short range if clients
// need no more and the upstream service can send it.
//
// Most image stores of a Glance refuse ranges, and only the whole file can be compared with the hash in its record. So the
// reader reads each file once from its start into a temporary copy on its disk, from which the ranges for the cache come while
// it grows. It keeps the copy while nodes need it, and longer if the disk has space.
//
// Guarantees:
//   - A permission counts for one identity and for Config.MaxStaleness, and during an outage for Config.OutageGrace more. No
//     client and no image can cause such an outage: only the node's own requests without a token decide about it.
//   - Other requests wait for a busy upstream service while their client and their connection live (busy.go).
//   - A request for a file that hangs does not stop later downloads of the image (hanging.go).
//   - A download does not run ahead of a reader that reads the cached part of a file again (pace.go).
//   - Clients share only responses to requests with the same identity, and with no header that does not belong to the key of
//     the response.
//   - Requests that are not a permitted download of an active image are forwarded unchanged, so that clients get the
//     responses of the upstream service. Expected hashes are the exception.
//   - No client gets a whole file with wrong content, also not in parts. The end of an image follows only after the hash of
//     the whole file was found correct, and if all chunks that this node has sent belong to that file
//     (package holdback).
//   - All nodes drop the data of a file with a wrong hash. For an hour, clients get the end of the image only together with
//     its start, because they may have some of that data.
//   - Tokens stay in the memory of the node that received them, until they expire. A service token keeps the token of its
//     user as long as itself. No other node and no log gets them. Buffers and freed memory can have copies for three more
//     minutes after the last request (see forgetTokens).
//   - An image that a compute host holds stays readable for compute hosts after its deletion. One node keeps a complete copy
//     of its file (held.go), also after a restart.
//   - Downloads and guests continue when a Glimpse converts their image to a raw disk (converted.go).
//   - If only the reader loses the upstream service, another node with a token for the image takes over (stalled.go).
//   - Each wait of a request for the folder of the copies ends (folder.go). Nodes with a sick folder are the last choice as readers.
//   - A request that has already passed this node is refused, so that every loop ends.
//   - An upload that may contain only the rest of an image is refused (uploads.go).
//   - A Glance gets the end of an upload only if the file has the hash that its image expects (expectedhash.go).
//
// Nobody can check an image whose record has no hash. While no node has space for the copy, each download with the
// end of the image reads and checks the whole file (filehash.go). Nothing compares other ranges with that file.
//
// Data that may be lost: everything that the upstream service has, and held images that it has deleted, if the node with the
// copy is lost.
//
// The node remembers three things apart from each other: permissions by identity and image (access.go), one state for each
// image (images.go), and the copies of files (copy.go). A permission counts only together with the state of its image. A copy
// needs neither, because it can outlive its image.
//
// The parts share only the settings, the tasks and the states of the images. Copies.mu and Responses.mu are the outer
// locks; imageTable.mu, fileCopy.mu and Client.mu are never held together. tasks.mu is the innermost lock. No I/O
// happens under a lock.
package upstream
