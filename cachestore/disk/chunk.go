package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
)

// Chunk is an open chunk. It is not evicted until Close. Only one goroutine at a time may use
// it.
type Chunk struct {
	tier       *Tier
	object     keyHash
	key        chunk.Key
	index      uint32
	generation uint32
	length     int
	digest     chunk.Digest
	pin        *pin
	file       *readFile
	trailer    trailer // its length is 0 until readTrailer
	verified   bool
	closed     bool
}

// OpenChunk opens a chunk and checks its trailer, unless the whole chunk has been verified since
// Open. After an unclean stop, it verifies the whole chunk at its first use. It returns ErrMiss
// if the disk doesn't have the chunk or can't read it, and chunk.ErrCorrupt if the file is
// damaged. It removes unreadable and damaged files. If RenameObject is moving the chunk, it
// returns ErrMiss when the chunk is under the new key.
func (t *Tier) OpenChunk(ctx context.Context, key chunk.Key, index int) (*Chunk, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	h := hashKey(key)
	c, info, ok := t.pinChunk(h, index)
	if !ok {
		//mutate:delete TestReadersWaitForMovingChunk
		t.waitForMove(ctx, h, index)
		return nil, ErrMiss
	}
	c.key = key
	err := c.openFile()
	if err == nil && !c.verified {
		err = c.readTrailer()
	}
	//mutate:false TestCorruptionIsDetectedAfterUncleanStop
	if err == nil && info.state == stateUnverified {
		err = c.Verify()
	}
	if err == nil {
		return c, nil
	}
	_ = c.Close()
	switch {
	case errors.Is(err, fs.ErrNotExist): // evicted or renamed meanwhile, or deleted by hand
		t.removeGeneration(h, uint32(index), info.generation)
		//mutate:delete TestReadersWaitForMovingChunk
		t.waitForMove(ctx, h, index)
		return nil, ErrMiss
	case errors.Is(err, chunk.ErrCorrupt):
		//mutate:replace cachestore.TestSimultaneousReadersCountCorruptFileOnce info.generation) => info.generation) && false
		if !t.removeCorrupt(h, uint32(index), info.generation) {
			return nil, ErrMiss // another reader reports this file
		}
		return nil, fmt.Errorf("read chunk %d of %s: %w", index, key, err)
	case errors.Is(err, syscall.EIO):
		t.removeCorrupt(h, uint32(index), info.generation)
	case blamesDisk(err): // else readers would try this file again and again
		t.removeGeneration(h, uint32(index), info.generation)
	}
	return nil, fmt.Errorf("%w: %w", ErrMiss, err)
}

// pinChunk protects a chunk from eviction. It returns false if the index doesn't have it.
func (t *Tier) pinChunk(h keyHash, index int) (*Chunk, chunkEntry, bool) {
	o, mu := t.lockObject(h)
	defer mu.Unlock()
	if o == nil || o.stuck || index < 0 || t.closed.Load() {
		return nil, chunkEntry{}, false
	}
	info := o.chunks.find(uint32(index))
	if info == nil {
		return nil, chunkEntry{}, false
	}
	t.usage.mu.Lock()
	pin := o.chunks.pinOf(info)
	pin.count++
	t.usage.mu.Unlock()
	return &Chunk{
		tier: t, object: h, index: uint32(index), generation: info.generation, length: int(info.length), digest: info.digest,
		pin: pin, verified: info.state == stateVerified,
	}, *info, true
}

// openFile opens the file, and checks its size.
func (c *Chunk) openFile() error {
	name := c.object.dir(c.tier.dir) + string(os.PathSeparator) + fileName(c.index, uint32(c.length), c.generation)
	f, err := c.tier.fs().openForReading(name, &chunkFile{c.object, c.index, c.generation})
	if err != nil {
		return err
	}
	c.file = f
	if n := c.file.size - int64(c.length); n <= 0 || n > int64(4*blockCount(c.length)+maxKey+footerSize) {
		return fmt.Errorf("the file has a wrong size of %d bytes: %w", c.file.size, chunk.ErrCorrupt)
	}
	return nil
}

// readTrailer reads the trailer, and checks that it belongs to this chunk. It does nothing if
// the trailer has been read.
func (c *Chunk) readTrailer() error {
	if c.trailer.length != 0 {
		return nil
	}
	b := make([]byte, c.file.size-int64(c.length))
	if err := c.readFull(b, int64(c.length)); err != nil {
		return err
	}
	t, err := parseTrailer(b, c.length)
	if err != nil {
		return err
	}
	//mutate:false TestRenamedObjectIsReadableUnderNewKeyOnly
	if t.index != int(c.index) || t.key != c.key && !c.tier.hasAlias(c.key, t.key) {
		if c.file.fs.stopped() { // the aliases are unknown
			return errOutOfUse
		}
		return fmt.Errorf("the trailer belongs to another chunk: %w", chunk.ErrCorrupt)
	}
	c.trailer, c.digest = t, t.digest
	c.tier.recordDigest(c)
	return nil
}

func (c *Chunk) readFull(b []byte, off int64) error {
	n, err := c.file.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return fmt.Errorf("the file is too short: %w", chunk.ErrCorrupt)
	}
	return err
}

// recordDigest copies the digest from the trailer to the index, and records whether the chunk
// is verified.
func (t *Tier) recordDigest(c *Chunk) {
	o, mu := t.lockObject(c.object)
	defer mu.Unlock()
	if o == nil {
		return
	}
	if info := o.chunks.find(c.index); info != nil && info.generation == c.generation {
		info.digest = c.digest
		if c.verified {
			info.state = stateVerified
		}
	}
}

// Len returns the length of the chunk in bytes.
func (c *Chunk) Len() int { return c.length }

// Digest returns the digest from the trailer.
func (c *Chunk) Digest() chunk.Digest { return c.digest }

// File returns the open file for sendfile. Nobody can abandon that call, so File first loads the bytes from off to end into the
// page cache, and returns false if it can't. The file offset belongs to this Chunk alone.
func (c *Chunk) File(off, end int64) (*os.File, bool) { return c.file.inPageCache(off, end) }

// ReadBlocks returns verified data from off on. It reads whole blocks, as many as fit into
// buf, and returns the part of buf that begins at off. If buf is smaller than a block,
// ReadBlocks reads one block and copies a part of it. It returns chunk.ErrCorrupt if a
// checksum is wrong.
func (c *Chunk) ReadBlocks(buf []byte, off int) ([]byte, error) {
	if off < 0 || off >= c.length {
		return nil, fmt.Errorf("read at offset %d of %d: %w", off, c.length, chunk.ErrRange)
	}
	if err := c.readTrailer(); err != nil {
		return nil, err
	}
	first := off / BlockSize
	start := first * BlockSize
	n := min(c.length-start, max(len(buf)/BlockSize, 1)*BlockSize)
	if n > len(buf) {
		b, err := c.readVerified(make([]byte, n), first)
		if err != nil {
			return nil, err
		}
		return buf[:copy(buf, b[off-start:])], nil
	}
	b, err := c.readVerified(buf[:n], first)
	if err != nil {
		return nil, err
	}
	return b[off-start:], nil
}

// readVerified fills b with whole blocks, beginning with block number first.
func (c *Chunk) readVerified(b []byte, first int) ([]byte, error) {
	if err := c.readFull(b, int64(first)*BlockSize); err != nil {
		return nil, err
	}
	for i := 0; i*BlockSize < len(b); i++ {
		//mutate:false TestFlippedBitIsDetectedOnRead
		if checksum(b[i*BlockSize:min(len(b), (i+1)*BlockSize)]) != c.trailer.checksums[first+i] {
			return nil, fmt.Errorf("block %d of chunk %d: %w", first+i, c.index, chunk.ErrCorrupt)
		}
	}
	return b, nil
}

// ComputeDigest reads and verifies all blocks, and returns the digest of their bytes.
func (c *Chunk) ComputeDigest() (chunk.Digest, error) {
	var h blake3.Hasher
	buf := make([]byte, min(4*BlockSize, c.length))
	for off := 0; off < c.length; {
		b, err := c.ReadBlocks(buf, off)
		if err != nil {
			return chunk.Digest{}, err
		}
		_, _ = h.Write(b) // never fails
		off += len(b)
	}
	return h.Sum256(), nil
}

// Verify verifies the whole chunk, unless it has been verified since Open.
func (c *Chunk) Verify() error {
	if c.verified {
		return nil
	}
	d, err := c.ComputeDigest()
	if err != nil {
		return err
	}
	if d != c.digest {
		return fmt.Errorf("chunk %d: wrong digest: %w", c.index, chunk.ErrCorrupt)
	}
	c.verified = true
	c.tier.recordDigest(c)
	return nil
}

// IsDeleted reports whether the file of this open chunk was deleted. The tier may then have a newer file for the chunk.
func (c *Chunk) IsDeleted() bool {
	c.tier.usage.mu.Lock()
	defer c.tier.usage.mu.Unlock()
	return c.pin.deleted
}

// Close closes the file, so that the chunk can be evicted. It may be called more than once.
func (c *Chunk) Close() error {
	if c.closed {
		return nil
	}
	c.closed = true
	var err error
	if c.file != nil {
		err = c.file.Close()
	}
	s := &c.tier.usage
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.pin.count--; c.pin.count == 0 && c.pin.deleted {
		s.bytes -= c.pin.cost
	}
	return err
}
