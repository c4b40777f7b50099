package rawdisk

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

const (
	// BlockSize is the size of a block. The last block of a disk may be shorter.
	BlockSize = 64 << 10
	// blocksAtOnce is the number of blocks that are read together.
	blocksAtOnce = 4
	// blockHeader is the size of the header of a block: encoding (1), length of the payload (4), BLAKE3-256 of
	// the decoded block (32).
	blockHeader = 37
)

// Encoding is the encoding of a block. Its values are those in the header of a block.
type Encoding byte

// Encodings of blocks. S2 needs a fraction of the CPU time of zstd, and gives more bytes.
const (
	onlyZeros Encoding = iota
	Plain
	Zstd
	S2
)

var blockKinds = [...]entryKind{Plain: plainBlock, Zstd: zstdBlock, S2: s2Block}

// BlockCount returns the number of blocks.
func (d *Disk) BlockCount() int64 { return (d.Size + BlockSize - 1) / BlockSize }

// Blocks is a response with blocks. Only one goroutine at a time may call Next.
type Blocks struct{ parts pipeline }

// OpenBlocks returns blocks in the order of the list. ctx bounds the life of the result. The caller closes it.
func (d *Disk) OpenBlocks(ctx context.Context, list []uint32, e Encoding) *Blocks {
	var parts [][]uint32
	if e == S2 && len(list) > 0 { // a guest waits for the first block, and the others are a guess
		parts, list = append(parts, list[:1]), list[1:]
	}
	parts = slices.AppendSeq(parts, slices.Chunk(list, blocksAtOnce))
	b := &Blocks{pipeline{cache: d.cache, count: int64(len(parts))}}
	b.parts.ctx, b.parts.cancel = context.WithCancel(ctx)
	b.parts.read = func(ctx context.Context, i int64) ([][]byte, error) {
		return d.encodeBlocks(ctx, parts[i], e)
	}
	return b
}

// Next returns the next blocks, each with its header. The caller must not change them. The error is io.EOF after the last
// block.
func (b *Blocks) Next() ([][]byte, error) { return b.parts.take() }

// Close ends a waiting Next. Any goroutine may call it.
func (b *Blocks) Close() error {
	b.parts.close()
	return nil
}

// encodeBlocks returns at most blocksAtOnce blocks, each with its header. The data is shared with other readers.
func (d *Disk) encodeBlocks(ctx context.Context, list []uint32, e Encoding) ([][]byte, error) {
	out := make([][]byte, len(list))
	var used []int
	var keys []entryKey
	for i, n := range list {
		pos := int64(n) * BlockSize
		unused, err := d.IsHole(ctx, pos, min(BlockSize, d.Size-pos))
		if err != nil {
			return nil, err
		}
		if unused && d.Size-pos >= BlockSize { // the last block can be shorter
			out[i] = zeroBlock()
			continue
		}
		used, keys = append(used, i), append(keys, entryKey{d.file.Key, blockKinds[e], int64(n)})
	}
	var read []int
	blocks, err := d.cache.loadAll(ctx, keys, func(missing []int) ([][]byte, error) {
		read = append(read, missing...)
		return d.readBlocks(ctx, keys, missing, e)
	})
	for i, b := range blocks {
		out[used[i]] = b
		//mutate:false cmd/glimpse/node.TestRepeatedBlocksCountAsSent
		if d.cache.OnReuse != nil && !slices.Contains(read, i) {
			d.cache.OnReuse(int64(len(b) - blockHeader))
		}
	}
	return out, err
}

// IsHole reports whether the file has no data for n bytes from pos, so that all of them are zeros. The holes of a raw file are
// not known.
func (d *Disk) IsHole(ctx context.Context, pos, n int64) (bool, error) {
	if d.qcow2 == nil {
		return false, nil
	}
	extents, err := d.findExtents(ctx, pos, n)
	return err == nil && len(extents) == 1 && extents[0].kind == zeros, err
}

// FileOffsets returns the places of blocks in the file, up to the first error.
func (d *Disk) FileOffsets(ctx context.Context, blocks []uint32) (offsets []int64) {
	for _, n := range blocks {
		pos := int64(n) * BlockSize
		if pos >= d.Size {
			continue
		}
		if d.qcow2 == nil {
			offsets = append(offsets, pos)
		} else if extents, err := d.findExtents(ctx, pos, 1); err != nil {
			break
		} else if extents[0].kind != zeros {
			offsets = append(offsets, extents[0].off)
		}
	}
	return offsets
}

var blockBuffers = sync.Pool{New: func() any { return new([blocksAtOnce * BlockSize]byte) }}

// readBlocks reads and encodes the blocks keys[i] for each i in missing. It reads consecutive blocks together.
func (d *Disk) readBlocks(ctx context.Context, keys []entryKey, missing []int, e Encoding) ([][]byte, error) {
	var ranges [][2]int64 // begin and end
	for _, i := range missing {
		begin := keys[i].number * BlockSize
		end := min(begin+BlockSize, d.Size)
		if k := len(ranges) - 1; k >= 0 && ranges[k][1] == begin {
			ranges[k][1] = end
		} else {
			ranges = append(ranges, [2]int64{begin, end})
		}
	}
	for _, r := range ranges {
		if err := d.awaitData(ctx, r[0], r[1]-r[0]); err != nil {
			return nil, err
		}
	}
	done, err := d.cache.reserveWork(ctx, d)
	if err != nil {
		return nil, err
	}
	defer done()
	buf := blockBuffers.Get().(*[blocksAtOnce * BlockSize]byte)
	defer blockBuffers.Put(buf)
	out := make([][]byte, 0, len(missing))
	for _, r := range ranges {
		b := buf[:r[1]-r[0]]
		if err := d.ReadAt(ctx, b, r[0]); err != nil {
			return nil, err
		}
		for len(b) > 0 {
			n := min(len(b), BlockSize)
			out = append(out, encodeBlock(b[:n], e))
			b = b[n:]
		}
	}
	return out, nil
}

var zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderCRC(false), zstd.WithWindowSize(BlockSize))
	if err != nil {
		panic(err) // an option is wrong
	}
	return e
})

var (
	// packedBlocks have room for a block that grows by its compression.
	packedBlocks = sync.Pool{New: func() any { return new([BlockSize + 1<<10]byte) }}
	// zeroBlock returns a full block of zeros with its header.
	zeroBlock = sync.OnceValue(func() []byte { return newBlock(onlyZeros, nil, make([]byte, BlockSize)) })
)

// encodeBlock returns a block with its header. It compresses a block only if that saves an eighth.
func encodeBlock(b []byte, e Encoding) []byte {
	switch {
	case chunk.IsZero(b) && len(b) == BlockSize:
		return zeroBlock()
	case chunk.IsZero(b):
		return newBlock(onlyZeros, nil, b)
	case e != Plain:
		buf := packedBlocks.Get().(*[BlockSize + 1<<10]byte)
		defer packedBlocks.Put(buf)
		if packed := compress(buf[:], b, e); len(packed) < len(b)/8*7 {
			return newBlock(e, packed, b)
		}
	}
	return newBlock(Plain, b, b)
}

func compress(buf, b []byte, e Encoding) []byte {
	if e == S2 {
		return s2.Encode(buf, b)
	}
	return zstdEncoder().EncodeAll(b, buf[:0])
}

// newBlock returns a block with its header. payload is the encoded form of b.
func newBlock(e Encoding, payload, b []byte) []byte {
	sum := blake3.Sum256(b)
	out := make([]byte, 0, blockHeader+len(payload))
	out = binary.BigEndian.AppendUint32(append(out, byte(e)), uint32(len(payload)))
	return append(append(out, sum[:]...), payload...)
}
