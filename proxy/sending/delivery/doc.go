// Package delivery keeps a closed TCP connection until its client has received all that was written to it.
//
// A write ends when the data is in the send buffer of the kernel, which can have several MiB. After a close, the kernel
// still sends this rest. But a container loses its network when its process ends. The client then gets neither the rest
// nor an error, and waits for ever.
//
// So the connections of a Tracker keep their socket after Close, until the client's kernel has acknowledged the last byte.
// A process calls Tracker.Wait before it ends.
//
// Watch tells whether the first bytes of a response reach the client (watch.go). The listeners can stop before the limit of
// open files, so that the process can still serve the accepted clients (openfiles.go). Tracker.Traffic tells what the
// network delivers (traffic.go). A Batch sends many TLS records with one system call (records.go).
// LimitUnsent bounds the memory that a slow client takes in the kernel (unsent.go).
//
// Guarantees:
//   - Close does not wait for the client, and the client sees the end of the stream as after an ordinary close.
//   - Only a client that lacks bytes gets a reset: after a pause of Config.MaxPause, when the context of Wait ends, or
//     if the caller of Watch asks for it.
//   - A client that does not read, and a server that does not write, cause no loss in a Watch.
//   - A client that has all bytes does not delay Wait, also if its machine is gone.
//
// The lock of a Tracker is not held during system calls. A watch holds its lock while it reports.
package delivery
