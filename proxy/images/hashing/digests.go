package hashing

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"hash"
	"sync"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
)

// algorithms are the hash algorithms that image records can name.
var algorithms = map[string]func() hash.Hash{
	"md5": md5.New, "sha1": sha1.New, "sha224": sha256.New224, "sha256": sha256.New,
	"sha384": sha512.New384, "sha512": sha512.New,
}

// NewHash returns a hash by the name of its algorithm in image records, or nil if the name is unknown.
func NewHash(algorithm string) hash.Hash {
	if create := algorithms[algorithm]; create != nil {
		return create()
	}
	return nil
}

// HexSum returns a hash as image records contain it.
func HexSum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)) }

// ChunkDigest computes the digest of a chunk that comes in pieces. It hashes nothing if the chunk has only zeros.
type ChunkDigest struct {
	hasher  blake3.Hasher
	started bool
	nonZero bool
	zeros   int // bytes at the beginning that are not hashed yet
}

// Started reports whether a part of a chunk has come.
func (d *ChunkDigest) Started() bool { return d.started }

var zeros [64 << 10]byte

// Add adds a piece.
func (d *ChunkDigest) Add(b []byte) {
	if !d.started {
		d.hasher.Reset()
		d.started, d.nonZero, d.zeros = true, false, 0
	}
	if !d.nonZero && chunk.IsZero(b) {
		d.zeros += len(b)
		return
	}
	for ; d.zeros > 0; d.zeros -= min(d.zeros, len(zeros)) {
		_, _ = d.hasher.Write(zeros[:min(d.zeros, len(zeros))]) // never fails
	}
	d.nonZero = true
	_, _ = d.hasher.Write(b) // never fails
}

// Finish returns the digest and begins the next chunk. A chunk of zeros has no digest.
func (d *ChunkDigest) Finish() (digest chunk.Digest, zero bool) {
	d.started = false
	if !d.nonZero {
		return chunk.Digest{}, true
	}
	return d.hasher.Sum256(), false
}

// Digests computes the hashes and the manifest of an object. The data is written to it in order.
type Digests struct {
	chunkSize int64
	limit     *Limit
	hashes    map[string]hash.Hash
	manifest  []chunk.Segment
	size      int64
	current   ChunkDigest
}

// NewDigests returns Digests for an object with a number of chunks. It ignores unknown algorithms.
func NewDigests(l *Limit, g chunk.Geometry, chunks int, hashAlgorithms ...string) *Digests {
	d := &Digests{chunkSize: g.ChunkSize, limit: l, hashes: map[string]hash.Hash{}}
	for _, a := range hashAlgorithms {
		if h := NewHash(a); h != nil {
			d.hashes[a] = h
		}
	}
	for left := chunks; left > 0; left -= chunk.SegmentChunks {
		d.manifest = append(d.manifest, chunk.NewSegment(min(left, chunk.SegmentChunks)))
	}
	return d
}

// Write never fails. Data after the last chunk changes the hashes and the size, but not the manifest.
func (d *Digests) Write(b []byte) (int, error) {
	d.limit.StartJob()
	defer d.limit.EndJob()
	var all sync.WaitGroup
	for _, h := range d.hashes {
		add := func() { d.limit.Run(func() { h.Write(b) }) }
		if len(b) < minParallel {
			add()
		} else {
			all.Go(add)
		}
	}
	d.limit.Run(func() { d.addToManifest(b) })
	all.Wait()
	return len(b), nil
}

// minParallel is the amount of data from which each hash is worth a goroutine.
const minParallel = 256 << 10

func (d *Digests) addToManifest(b []byte) {
	for len(b) > 0 {
		n := min(d.chunkSize-d.size%d.chunkSize, int64(len(b)))
		d.current.Add(b[:n])
		if d.size += n; d.size%d.chunkSize == 0 {
			d.finishChunk()
		}
		b = b[n:]
	}
}

// Finish is called after the last Write. It completes the last chunk, which may be short.
func (d *Digests) Finish() {
	if d.current.Started() {
		d.finishChunk()
	}
}

func (d *Digests) finishChunk() {
	digest, zero := d.current.Finish()
	index := int((d.size - 1) / d.chunkSize)
	segment, i := index/chunk.SegmentChunks, index%chunk.SegmentChunks
	switch {
	case segment >= len(d.manifest) || i >= d.manifest[segment].ChunkCount():
	case zero:
		d.manifest[segment].SetZero(i)
	default:
		d.manifest[segment].SetDigest(i, digest)
	}
}

// Size returns the number of bytes that were written.
func (d *Digests) Size() int64 { return d.size }

// Manifest returns the digests of the chunks.
func (d *Digests) Manifest() []chunk.Segment { return d.manifest }

// Sum returns a hash as image records contain it, or "" if it was not computed.
func (d *Digests) Sum(algorithm string) string {
	if h := d.hashes[algorithm]; h != nil {
		return HexSum(h)
	}
	return ""
}

// EncodeManifest returns the manifest as the registry stores it.
func (d *Digests) EncodeManifest() [][]byte {
	segments := make([][]byte, len(d.manifest))
	for i, segment := range d.manifest {
		segments[i] = segment.AppendChecksum()
	}
	return segments
}
