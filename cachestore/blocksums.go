package cachestore

import (
	"hash/maphash"
	"slices"
	"unsafe"

	lru "github.com/hashicorp/golang-lru/v2"

	"glimpse/cachestore/chunk"
)

// maxSummedChunks covers 390 GiB of images with about 30 MiB of memory.
const maxSummedChunks = 100_000

// blockSums prove the later reads of a chunk whose digest this process has computed, in a tenth of the time. A chunk
// has one checksum for each maxPieceBytes. The seed never leaves the process, so whoever can write to a folder can't
// aim at a checksum. Only a match counts: after a mismatch, the digest decides.
type blockSums struct {
	seed     maphash.Seed
	byDigest *lru.Cache[chunk.Digest, []uint64]
}

func newBlockSums() *blockSums {
	byDigest, _ := lru.New[chunk.Digest, []uint64](maxSummedChunks) // fails only for a size of 0
	return &blockSums{seed: maphash.MakeSeed(), byDigest: byDigest}
}

// ofBlock hashes the block as a string, because maphash.Bytes needs several times as long.
func (b *blockSums) ofBlock(block []byte) uint64 {
	return maphash.Comparable(b.seed, unsafe.String(unsafe.SliceData(block), len(block)))
}

func (b *blockSums) ofChunk(data []byte) []uint64 {
	sums := make([]uint64, 0, (len(data)+maxPieceBytes-1)/maxPieceBytes)
	for block := range slices.Chunk(data, maxPieceBytes) {
		sums = append(sums, b.ofBlock(block))
	}
	return sums
}

// add keeps the checksums of data, which has the digest d.
func (b *blockSums) add(d chunk.Digest, data []byte) { b.byDigest.Add(d, b.ofChunk(data)) }

// knownSums returns the digest that a chunk must have, and its checksums. Only data that no disk keeps has them.
func (s *Store) knownSums(o chunk.Object, index int) (chunk.Digest, []uint64) {
	if !o.MemoryOnly {
		return chunk.UnknownDigest, nil
	}
	d, known := s.knownDigest(s.currentID(o, index))
	if !known {
		return chunk.UnknownDigest, nil
	}
	sums, _ := s.sums.byDigest.Get(d)
	return d, sums
}

// digestOfChunk returns the digest of the chunk that readChunk has read.
func (r *sourceReader) digestOfChunk(data []byte) chunk.Digest {
	sums := r.batch.level.store.sums
	//mutate:replace TestChangedFileGivesNoCleanDownload slices.Equal(r.sums, sums.ofChunk(data)) => true
	if r.sums != nil && slices.Equal(r.sums, sums.ofChunk(data)) {
		return r.summed
	}
	d := r.digest.sum(data)
	if r.batch.object.MemoryOnly && d != (chunk.Digest{}) {
		sums.add(d, data)
	}
	return d
}
