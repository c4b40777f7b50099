package compression

import (
	"hash"
	"slices"
	"sync"

	"glimpse/cachestore/chunk"

	"github.com/klauspost/compress/zstd"
)

// A client builds the body of an upload from BeginFrame, AppendBlocks and EndFrame. The body is a single zstd frame,
// so that a node notices a cut at any place. Each call of AppendBlocks can have another Effort.

// Effort says which data AppendBlocks shrinks.
type Effort int

// The efforts, from the cheapest one.
const (
	ShrinkNothing Effort = iota
	ShrinkZeros
	ShrinkAll
)

const (
	// frameWindowLog gives the window of zstd -1, 512 KiB. A node needs twice the window for an upload.
	frameWindowLog = 19
	// maxZstdBlock is the limit of RFC 8878.
	maxZstdBlock = 128 << 10
	// hasChecksum is a flag in the fifth byte of a frame.
	hasChecksum = 0x04
	zstdMagic   = "\x28\xb5\x2f\xfd"
)

var frameEncoders = sync.Pool{New: func() any {
	e, err := newZstdEncoder(zstd.WithWindowSize(1<<frameWindowLog), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		panic(err) // an option is wrong
	}
	return e
}}

// BeginFrame returns the header of a frame, and the checksum to which the caller writes all data.
func BeginFrame() (header []byte, sum hash.Hash) {
	return append([]byte(zstdMagic), hasChecksum, (frameWindowLog-10)<<3), zstdCodec.newSum()
}

// AppendBlocks appends the blocks for data to b.
func AppendBlocks(b, data []byte, e Effort) ([]byte, error) {
	if e == ShrinkAll && !chunk.IsZero(data) {
		encode := frameEncoders.Get().(encoder)
		defer frameEncoders.Put(encode)
		return encode(b, data)
	}
	for block := range slices.Chunk(data, maxZstdBlock) {
		at := len(b)
		b = zstdCodec.plainBlock(b, len(block))
		if e != ShrinkNothing && chunk.IsZero(block) {
			b[at] |= typeRLE << 1
			block = block[:1]
		}
		b = append(b, block...)
	}
	return b, nil
}

// EndFrame appends the end of a frame to b.
func EndFrame(b []byte, sum hash.Hash) []byte { return zstdCodec.end(b, sum, 0) }
