// Package blake3 computes BLAKE3-256 digests in the goroutine of the caller.
//
// The package uses github.com/zeebo/blake3. The tests compare it with lukechampine.com/blake3, which needs more than twice the
// CPU time with AVX2, and starts a goroutine for every 16 KiB of data.
package blake3

import "github.com/zeebo/blake3"

// Size is the length of a digest in bytes.
const Size = 32

// Hasher computes the digest of written data. The zero value is ready to use. Don't copy a Hasher after its first use.
type Hasher struct {
	state *blake3.Hasher // nil before the first use
}

func (h *Hasher) started() *blake3.Hasher {
	if h.state == nil {
		h.state = blake3.New()
	}
	return h.state
}

// Write never fails.
func (h *Hasher) Write(p []byte) (int, error) { return h.started().Write(p) }

// Sum256 returns the digest of the bytes so far. More may be written afterwards.
func (h *Hasher) Sum256() (digest [Size]byte) {
	state := *h.started() // Sum rearranges the state
	state.Sum(digest[:0])
	return digest
}

// Reset makes the Hasher ready for other bytes.
func (h *Hasher) Reset() {
	if h.state != nil {
		h.state.Reset()
	}
}

// Sum256 returns the digest of b.
func Sum256(b []byte) [Size]byte { return blake3.Sum256(b) }
