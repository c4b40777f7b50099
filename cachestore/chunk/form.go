package chunk

import "io"

// Form is a shorter representation of a chunk that the cache keeps, such as its compressed bytes. The caller closes it
// once.
type Form interface {
	Len() int   // bytes
	io.WriterTo // writes the whole form at each call
	io.Closer
}
