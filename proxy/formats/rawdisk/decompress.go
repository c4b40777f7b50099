package rawdisk

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// maxWindow is the most bytes of compressed clusters that are read together. A single cluster may be larger.
	maxWindow = 256 << 10
	// maxGap is the most unused bytes between two clusters that are read together.
	maxGap = 4 << 10
	// maxZstdWindow limits the memory of a decoder. QEMU uses at most 2 MiB.
	maxZstdWindow = 8 << 20
)

// clusterReader reads compressed clusters. It reads neighbours in the file together.
type clusterReader struct {
	disk *Disk
	off  int64  // of window in the file
	data []byte // window
}

// read fills p with the first extent. The others follow on the disk.
func (r *clusterReader) read(ctx context.Context, p []byte, extents []extent) error {
	e, size := extents[0], r.disk.qcow2.clusterSize()
	if e.n == size {
		return r.decompress(ctx, p, extents)
	}
	// Other reads need the rest of the cluster.
	v, err := r.disk.cache.load(ctx, entryKey{r.disk.file.Key, decodedCluster, e.off}, func() ([]byte, error) {
		b := make([]byte, size)
		return b, r.decompress(ctx, b, extents)
	})
	if err == nil {
		copy(p, v[e.skip:])
	}
	return err
}

func (r *clusterReader) decompress(ctx context.Context, p []byte, extents []extent) error {
	e := extents[0]
	if e.off < r.off || e.off+e.packed > r.off+int64(len(r.data)) {
		if err := r.readWindow(ctx, extents); err != nil {
			return err
		}
	}
	decode := inflate
	if r.disk.qcow2.zstd {
		decode = decodeZstd
	}
	if decode(p, r.data[e.off-r.off:][:e.packed]) != nil {
		return damaged("a compressed cluster is invalid")
	}
	return nil
}

// readWindow reads the first extent, and following ones that are close to it in the file.
func (r *clusterReader) readWindow(ctx context.Context, extents []extent) error {
	off, end := extents[0].off, extents[0].off+extents[0].packed
	for _, e := range extents[1:] {
		next := max(end, e.off+e.packed)
		if e.kind != compressed || e.off < off || e.off > end+maxGap || next-off > maxWindow {
			break
		}
		end = next
	}
	if int64(cap(r.data)) < end-off {
		r.data = make([]byte, end-off)
	}
	r.off, r.data = off, r.data[:end-off]
	if err := r.disk.file.readAt(ctx, r.data, off); err != nil {
		r.data = r.data[:0]
		return err
	}
	return nil
}

var inflaters = sync.Pool{New: func() any { return new(inflater) }}

// inflate fills p with a decompressed cluster. It ignores the padding behind the cluster.
func inflate(p, from []byte) error {
	f := inflaters.Get().(*inflater)
	defer inflaters.Put(f)
	return f.inflate(p, from)
}

// With a concurrency of 1, a decoder starts no goroutines, so that it needs no Close.
var zstdDecoders = sync.Pool{New: func() any {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxZstdWindow), zstd.WithDecoderMaxWindow(maxZstdWindow))
	if err != nil {
		panic(err) // an option is wrong
	}
	return d
}}

// decodeZstd fills p like inflate.
func decodeZstd(p, from []byte) error {
	d := zstdDecoders.Get().(*zstd.Decoder)
	defer zstdDecoders.Put(d)
	if err := d.Reset(bytes.NewReader(from)); err != nil {
		return err
	}
	_, err := io.ReadFull(d, p)
	return err
}
