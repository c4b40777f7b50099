package compression

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/zstd"
)

// Coding is the name of a content coding of HTTP.
type Coding string

// The supported codings.
const (
	Zstd Coding = "zstd"
	Gzip Coding = "gzip"
)

// codec builds a stream of a coding from blocks that refer to no earlier ones.
type codec struct {
	kind          int           // of its forms in the cache. Other blocks, or another plainShare, need another number
	firstGuess    time.Duration // for the compression of a GiB, until the node has measured it
	begin         func(b []byte, size int64) []byte
	plainBlock    func(b []byte, n int) []byte // appends the header for n bytes without compression, at most maxPlainBlock
	maxPlainBlock int                          // with its header, a block is one read of glanceclient. A few bytes more would cost a second read
	end           func(b []byte, sum hash.Hash, size int64) []byte
	newSum        func() savableHash
	newEncoder    func() (encoder, error)
}

// encoder appends the blocks for data to b.
type encoder func(b, data []byte) ([]byte, error)

var codecs = map[Coding]*codec{Zstd: &zstdCodec, Gzip: &gzipCodec}

// zstdWindowLog gives a window of 2 MiB. RFC 9659 allows 8 MiB in HTTP.
const zstdWindowLog = 21

// zstdCodec follows RFC 8878.
var zstdCodec = codec{
	kind:       0,
	firstGuess: 10 * time.Second,
	begin: func(b []byte, size int64) []byte {
		const withSizeAndChecksum = 0xc4
		b = append(b, 0x28, 0xb5, 0x2f, 0xfd, withSizeAndChecksum, (zstdWindowLog-10)<<3)
		return binary.LittleEndian.AppendUint64(b, uint64(size))
	},
	maxPlainBlock: maxHTTPChunk - 3,
	plainBlock:    func(b []byte, n int) []byte { return append(b, byte(n<<3), byte(n>>5), byte(n>>13)) },
	end: func(b []byte, sum hash.Hash, _ int64) []byte {
		b = append(b, 1, 0, 0) // an empty last block
		return binary.LittleEndian.AppendUint32(b, uint32(binary.BigEndian.Uint64(sum.Sum(nil))))
	},
	newSum:     func() savableHash { return xxhash.New() },
	newEncoder: func() (encoder, error) { return newZstdEncoder(zstd.WithWindowSize(1 << zstdWindowLog)) },
}

// newZstdEncoder returns the blocks of a frame. They are valid in the middle of another frame, because this library never
// relies on the repeat offsets with which a frame begins; TestBlocksAreIndependent guards that.
func newZstdEncoder(options ...zstd.EOption) (encoder, error) {
	e, err := zstd.NewWriter(nil, append(options, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))...)
	return func(b, data []byte) ([]byte, error) {
		start := len(b)
		b = e.EncodeAll(data, b)
		var h zstd.Header
		if err := h.Decode(b[start:]); err != nil {
			return nil, err
		}
		b = append(b[:start], b[start+h.HeaderSize:]...)
		return b, unmarkLastBlock(b[start:])
	}, err
}

// typeRLE is the type of a zstd block that repeats one byte.
const typeRLE = 1

// unmarkLastBlock lets further blocks follow those of a zstd frame.
func unmarkLastBlock(blocks []byte) error {
	const headerBytes, lastBlock = 3, 1
	for at := 0; at+headerBytes <= len(blocks); {
		header := int(blocks[at]) | int(blocks[at+1])<<8 | int(blocks[at+2])<<16
		if header&lastBlock != 0 {
			blocks[at] &^= lastBlock
			return nil
		}
		if header>>1&3 == typeRLE {
			at += headerBytes + 1
		} else {
			at += headerBytes + header>>3
		}
	}
	return errors.New("the zstd frame has no last block")
}

// gzipCodec follows RFC 1951 and 1952. All its blocks end at the boundary of a byte.
var gzipCodec = codec{
	kind:          1,
	firstGuess:    15 * time.Second,
	begin:         func(b []byte, _ int64) []byte { return append(b, 0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff) },
	maxPlainBlock: maxHTTPChunk - 5,
	plainBlock:    func(b []byte, n int) []byte { return append(b, 0, byte(n), byte(n>>8), ^byte(n), ^byte(n>>8)) },
	end: func(b []byte, sum hash.Hash, size int64) []byte {
		b = append(b, 1, 0, 0, 0xff, 0xff) // an empty last block
		b = binary.LittleEndian.AppendUint32(b, binary.BigEndian.Uint32(sum.Sum(nil)))
		return binary.LittleEndian.AppendUint32(b, uint32(size))
	},
	newSum:     func() savableHash { return crc32.NewIEEE().(savableHash) },
	newEncoder: newDeflateEncoder,
}

func newDeflateEncoder() (encoder, error) {
	w, err := flate.NewWriter(nil, flate.DefaultCompression)
	return func(b, data []byte) ([]byte, error) {
		out := bytes.NewBuffer(b)
		w.Reset(out)
		_, err := w.Write(data)
		err = errors.Join(err, w.Flush())
		return out.Bytes(), err
	}, err
}
