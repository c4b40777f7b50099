package chunk

// Lender returns a buffer for optional work without waiting, or nil.
type Lender func() Buffer

// Borrow returns the buffers for size bytes, or none. l may be nil.
func (l Lender) Borrow(size int64) (bufs []Buffer) {
	for l != nil && size > 0 {
		b := l()
		if b == nil {
			Release(bufs)
			return nil
		}
		bufs, size = append(bufs, b), size-int64(len(b.Bytes()))
	}
	return bufs
}

// Release releases all buffers.
func Release(bufs []Buffer) {
	for _, b := range bufs {
		b.Release()
	}
}
