package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
)

const (
	metadataHeader   = "glimpse object 1"
	maxMetadataBytes = 64 << 10
)

func encodeMetadata(o chunk.Object) []byte {
	return encodeLines(metadataHeader, strconv.Quote(string(o.Key)), strconv.FormatInt(o.Size, 10), strconv.Quote(o.Validator), strconv.Quote(o.Ref))
}

func parseMetadata(b []byte) (o chunk.Object, err error) {
	lines, err := parseLines(b, metadataHeader)
	if err != nil || len(lines) != 4 {
		return o, fmt.Errorf("object file: %w", chunk.ErrCorrupt)
	}
	key, errKey := strconv.Unquote(lines[0])
	size, errSize := strconv.ParseInt(lines[1], 10, 64)
	validator, errValidator := strconv.Unquote(lines[2])
	ref, errRef := strconv.Unquote(lines[3])
	if errors.Join(errKey, errSize, errValidator, errRef) != nil || size < 0 {
		return o, fmt.Errorf("object file: %w", chunk.ErrCorrupt)
	}
	return chunk.Object{Key: chunk.Key(key), Size: size, Validator: validator, Ref: ref}, nil
}

// RecordObject stores size and origin of an object beside its chunks, because the key doesn't
// have them. It has no effect if the tier has no chunks of the object, or if the object is
// already recorded. The record is not synced, so it may be lost in a crash.
func (t *Tier) RecordObject(metadata chunk.Object) {
	if metadata.Key.IsUpload() || metadata.Size < 0 || !t.needsMetadata(metadata.Key) || t.checkWritable() != nil {
		return
	}
	h := hashKey(metadata.Key)
	o := t.holdObject(h, false)
	if o == nil {
		return
	}
	defer t.releaseObject(o)
	defer t.counters.changes.Add(1)
	o.shard.mu.Lock()
	o.metadata = &metadata
	o.shard.mu.Unlock()
	err := t.replaceFile(h.dir(t.dir), metadataFile, false, encodeMetadata(metadata))
	if err == nil {
		return
	}
	o.shard.mu.Lock()
	if o.metadata == &metadata { // the next call tries again
		o.metadata = nil
	}
	o.shard.mu.Unlock()
	if !errors.Is(err, fs.ErrNotExist) { // else the directory is only being created
		t.recordFailure(err)
	}
}

// needsMetadata reports whether the tier has an object that is not recorded yet.
func (t *Tier) needsMetadata(key chunk.Key) bool {
	o, mu := t.lockObject(hashKey(key))
	defer mu.Unlock()
	return o != nil && o.metadata == nil
}

// Objects lists the recorded objects that have chunks or zero marks. It does no I/O.
func (t *Tier) Objects() (all []chunk.Object) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for _, o := range s.objects {
			if o.metadata != nil && !o.isEmptyLocked() {
				all = append(all, *o.metadata)
			}
		}
		s.mu.Unlock()
	}
	return all
}

func (t *Tier) recoverMetadata(o *object, dir string) {
	b, err := vfs.ReadFile(t.fs(), filepath.Join(dir, metadataFile), maxMetadataBytes)
	if err != nil {
		return
	}
	if metadata, err := parseMetadata(b); err == nil && hashKey(metadata.Key) == o.hash {
		o.metadata = &metadata
	}
}
