package chunk

// Collector is a writer that passes on only whole chunks of an object, so that they can be compared with their digests.
// The data begins with the chunk Index.
type Collector struct {
	Geometry Geometry
	Size     int64 // of the object
	Index    int   // of the first chunk that Take has not accepted
	// Take gets each chunk, and must not keep data.
	Take func(index int, data []byte) error

	data []byte
}

// Write returns the error of Take.
func (c *Collector) Write(p []byte) (n int, err error) {
	for n < len(p) {
		if c.Index >= c.Geometry.ChunkCount(c.Size) {
			return n, ErrRange
		}
		size := int(c.Geometry.ChunkLen(c.Index, c.Size))
		if c.data == nil {
			c.data = make([]byte, 0, size)
		}
		k := min(len(p)-n, size-len(c.data))
		if c.data, n = append(c.data, p[n:n+k]...), n+k; len(c.data) < size {
			break
		}
		if err := c.Take(c.Index, c.data); err != nil {
			return n, err
		}
		c.Index, c.data = c.Index+1, c.data[:0]
	}
	return n, nil
}
