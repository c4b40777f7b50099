package clientconn

import "math/bits"

// The kernel buffers up to 4 MiB for each slow client, and a memory limit of the process includes these buffers. So
// only the first writers get large buffers, which bridge the waits for a disk or a processor.
const (
	firstUnsent = 16 << 20
	minUnsent   = 256 << 10
)

// unsentLimit returns the unsent bytes for the socket of a Writer that begins beside others. Powers of two save system
// calls on a connection with many responses. A running Writer keeps its limit: a lower one would stop its writes until
// the buffer has shrunk, and a slow client would count as paused.
func unsentLimit(others int64) int {
	return max(firstUnsent>>bits.Len64(uint64(others)), minUnsent)
}
