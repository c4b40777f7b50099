package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// WriteChunk writes a chunk, and replaces an older copy. d is the digest of data. The caller
// has reserved the space with Reserve; WriteChunk ends the reservation, even if it fails.
func (t *Tier) WriteChunk(ctx context.Context, key chunk.Key, index int, data []byte, d chunk.Digest) error {
	defer t.CancelReservation(len(data))
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	if err := t.checkWritable(); err != nil {
		return err
	}
	if len(data) == 0 || int64(len(data)) > t.config.Geometry.ChunkSize || len(key) > maxKey || index < 0 {
		return fmt.Errorf("write chunk %d of %d bytes: %w", index, len(data), chunk.ErrRange)
	}
	o := t.holdObject(hashKey(key), true)
	defer t.releaseObject(o)
	if o.isStuck() {
		return errStuckFile
	}
	info := chunkEntry{index: uint32(index), length: uint32(len(data)), generation: o.nextGeneration(), digest: d}
	end := trailer{key: key, index: index, length: len(data), digest: d, checksums: blockChecksums(data)}.encode()
	err := t.inDirectory(o, key, func(dir string) error {
		return t.replaceFile(dir, fileName(uint32(index), info.length, info.generation), false, data, end)
	})
	t.recordWrite(o, err)
	if err != nil {
		t.leftovers.add(o.hash)
		return fmt.Errorf("write chunk %d of %s: %w", index, key, err)
	}
	t.addChunk(o, chunkInfo{chunkEntry: info})
	return nil
}

// checkWritable returns an error if the tier is closed or the disk is sick.
func (t *Tier) checkWritable() error {
	if t.closed.Load() {
		return ErrClosed
	}
	if fault := t.fault(); fault != Healthy {
		return fmt.Errorf("the cache disk %s", fault)
	}
	return nil
}

// inDirectory calls fn with the directory of an object. It creates the directory if it is
// missing, even if somebody has deleted it.
func (t *Tier) inDirectory(o *object, key chunk.Key, fn func(dir string) error) error {
	dir := o.hash.dir(t.dir)
	o.shard.mu.Lock()
	created := o.created
	o.shard.mu.Unlock()
	if created {
		if err := fn(dir); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := t.fs().MkdirAll(dir); err != nil {
		return err
	}
	if err := t.recordKeys(o, key, nil); err != nil {
		return err
	}
	o.shard.mu.Lock()
	o.created = true
	o.shard.mu.Unlock()
	return fn(dir)
}

// addChunk adds a written chunk to the index, unless a newer generation is there.
func (t *Tier) addChunk(o *object, info chunkInfo) {
	o.shard.mu.Lock()
	old, replaced := o.chunks.put(info)
	o.shard.mu.Unlock()
	t.adjustUsage(diskCost(int(info.length)), 0)
	t.counters.chunks.Add(1)
	t.counters.changes.Add(1)
	t.policyMu.Lock()
	if info.history != (evict.History{}) {
		t.policy.Remember(chunkID{o.hash, info.index}, info.history)
	}
	t.trackChunk(chunkID{o.hash, info.index}, diskCost(int(info.length)))
	t.policyMu.Unlock()
	if replaced {
		t.deleteFile(o, old)
	}
}

// deleteFile deletes the file of a chunk that has left the index. Its space is released when
// no reader has the file open. The caller holds the object.
func (t *Tier) deleteFile(o *object, info chunkInfo) {
	t.removeFile(o, fileName(info.index, info.length, info.generation))
	t.counters.chunks.Add(-1)
	t.counters.changes.Add(1)
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	if info.pin != nil && info.pin.count > 0 {
		info.pin.deleted = true
		return
	}
	t.usage.bytes -= diskCost(int(info.length))
}
