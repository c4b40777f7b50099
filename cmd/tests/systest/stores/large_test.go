package stores

import "io"

// sparseReader is an image of zeros with a block of data every 64 MiB.
type sparseReader struct{ pos, size int64 }

func (m *sparseReader) Read(p []byte) (int, error) {
	if m.pos == m.size {
		return 0, io.EOF
	}
	const every, block = 64 << 20, 64 << 10
	n := min(int64(len(p)), m.size-m.pos, block-m.pos%block)
	clear(p[:n])
	if m.pos%every < block {
		for i := range p[:n] {
			p[i] = byte(m.pos/every) + byte(i) | 1
		}
	}
	m.pos += n
	return int(n), nil
}
