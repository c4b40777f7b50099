package hashing

import (
	"bytes"
	"slices"
	"testing"

	"glimpse/cachestore/blake3"
)

// Zeros at the beginning of a chunk are hashed only if other data follows.
func TestDigestDoesNotDependOnPieces(t *testing.T) {
	data := make([]byte, 300_000)
	copy(data[200_000:], "data")
	var d ChunkDigest
	for _, size := range []int{70_000, 100_000, 200_000, 300_000} {
		for piece := range slices.Chunk(data, size) {
			d.Add(piece)
		}
		if got, zero := d.Finish(); zero || got != blake3.Sum256(data) {
			t.Errorf("pieces of %d bytes: %x", size, got)
		}
		d.Add(bytes.Repeat([]byte{0}, size))
		if _, zero := d.Finish(); !zero {
			t.Errorf("%d zeros have a digest", size)
		}
	}
}
