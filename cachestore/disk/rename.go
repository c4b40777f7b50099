package disk

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"glimpse/cachestore/chunk"
)

// RenameObject moves the chunks of an object to another key for the same bytes; see the
// package comment. Chunks that the other key already has are removed. If its key file is full,
// all chunks are removed: this happens when the same bytes are uploaded many times. After an
// error some chunks have the old key and some the new one, and all are valid.
func (t *Tier) RenameObject(from, to chunk.Key) error {
	if from == to {
		return nil
	}
	source := t.holdObject(hashKey(from), false)
	if source == nil {
		return nil
	}
	defer t.releaseObject(source)
	if fault := t.fault(); fault != Healthy {
		return fmt.Errorf("the cache disk %s", fault)
	}
	target := t.holdObject(hashKey(to), true)
	defer t.releaseObject(target)
	if err := t.moveChunks(source, target, from, to); err != nil {
		t.leftovers.add(target.hash)
		t.recordFailure(err)
		return fmt.Errorf("rename %s to %s: %w", from, to, err)
	}
	return nil
}

func (t *Tier) moveChunks(source, target *object, from, to chunk.Key) error {
	chunks, zeros := source.chunkIndexes()
	canMove := slices.ContainsFunc(chunks, func(i uint32) bool { return !target.hasChunk(i) })
	if canMove {
		aliases, _ := readKeys(t.fs(), source.hash.dir(t.dir)) // without them, older chunks are fetched again
		aliases = append([]chunk.Key{from}, aliases...)
		err := t.inDirectory(target, to, func(string) error { return t.recordKeys(target, to, aliases) })
		switch {
		case errors.Is(err, errTooManyKeys):
			canMove = false
		case err != nil:
			return err
		}
		chunks, zeros = source.chunkIndexes()
	}
	for _, i := range chunks {
		if err := t.moveChunk(source, target, i, canMove); err != nil {
			return err
		}
	}
	for _, i := range zeros {
		if err := t.MarkZero(to, int(i)); err != nil {
			return err
		}
	}
	if len(zeros) > 0 {
		t.removeZeros(source)
	}
	return nil
}

// moveChunk moves one chunk. It removes the chunk if the target has it already or if canMove is
// false. Until it ends, Lookup finds the chunk in the source, and OpenChunk waits.
func (t *Tier) moveChunk(source, target *object, index uint32, canMove bool) error {
	defer t.counters.changes.Add(1)
	defer source.beginMove(index)()
	info, ok := t.takeChunk(source, index, anyGeneration)
	if !ok {
		return nil
	}
	//mutate:replace TestRenameRemovesChunksWhenKeyFileIsFull !canMove || =>
	if !canMove || target.hasChunk(index) {
		t.deleteFile(source, info)
		return nil
	}
	moved := info
	moved.generation = target.nextGeneration()
	err := t.fs().Rename(
		filepath.Join(source.hash.dir(t.dir), fileName(index, info.length, info.generation)),
		filepath.Join(target.hash.dir(t.dir), fileName(index, info.length, moved.generation)),
	)
	if err != nil {
		t.deleteFile(source, info)
		return err
	}
	t.adjustUsage(-diskCost(int(info.length)), 0) // addChunk counts the chunk again
	t.counters.chunks.Add(-1)
	t.addChunk(target, moved)
	return nil
}

// movingChunk is a chunk that has left its object, and is not yet in another one.
type movingChunk struct {
	chunkEntry
	done chan struct{} // closed at the end of the move
}

// beginMove marks a chunk as moving until the caller calls end.
func (o *object) beginMove(index uint32) (end func()) {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	e := o.chunks.find(index)
	if e == nil {
		return func() {}
	}
	m := &movingChunk{chunkEntry: *e, done: make(chan struct{})}
	o.moving = m
	return func() {
		o.shard.mu.Lock()
		defer o.shard.mu.Unlock()
		if o.moving == m {
			o.moving = nil
		}
		close(m.done)
	}
}

// waitForMove waits until a chunk that is moving from an object is in the other one.
func (t *Tier) waitForMove(ctx context.Context, h keyHash, index int) {
	o, mu := t.lockObject(h)
	var m *movingChunk
	if o != nil {
		m = o.moving
	}
	mu.Unlock()
	if m == nil || m.index != uint32(index) {
		return
	}
	select { // short: moveChunk renames one file
	case <-m.done:
	case <-ctx.Done():
	}
}
