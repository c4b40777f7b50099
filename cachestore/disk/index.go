package disk

import (
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"glimpse/cachestore/chunk"
)

const shardCount = 64

// MemoryPerChunk is the memory that a node reserves for each chunk on disk, in bytes. The index needs about half of it. The rest
// is for the objects of the chunks, and for garbage.
const MemoryPerChunk = 256

// chunkID identifies a chunk in the eviction policy.
type chunkID struct {
	object keyHash
	index  uint32
}

// shard is a part of the index.
type shard struct {
	mu      sync.Mutex
	objects map[keyHash]*object
}

// object is the directory of an object. Its fields are guarded by shard.mu.
type object struct {
	shard          *shard
	hash           keyHash
	chunks         chunkTable
	zeros          map[uint32]struct{}
	moving         *movingChunk // set while RenameObject moves a chunk to another object
	lastGeneration uint32
	metadata       *chunk.Object // nil: not known
	alias          chunk.Key     // in the key file, and found by hasAlias; "": none yet
	users          int           // calls that use the directory
	created        bool          // the directory and its key file exist
	stuck          bool          // see stuckObjects
	removed        chan struct{} // set while the directory is being removed, closed afterwards
	keyTurn        chan struct{} // has an element during recordKeys; needs no lock
}

func (t *Tier) shardFor(h keyHash) *shard { return &t.shards[h[0]%shardCount] }

// lockObject returns an object, or nil if there is none, and locks its shard. The caller unlocks the shard.
func (t *Tier) lockObject(h keyHash) (*object, *sync.Mutex) {
	s := t.shardFor(h)
	s.mu.Lock()
	return s.objects[h], &s.mu
}

// holdObject returns an object, and keeps its directory until releaseObject. If the
// directory is being removed, it waits. A missing object is created, or nil is returned.
func (t *Tier) holdObject(h keyHash, create bool) *object {
	s := t.shardFor(h)
	for {
		s.mu.Lock()
		o := s.objects[h]
		if o != nil && o.removed != nil {
			removed := o.removed
			s.mu.Unlock()
			<-removed // short: releaseObject deletes a few files
			continue
		}
		if o == nil && create {
			o = &object{shard: s, hash: h, keyTurn: make(chan struct{}, 1)}
			s.objects[h] = o
		}
		if o != nil {
			o.users++
		}
		s.mu.Unlock()
		return o
	}
}

// releaseObject ends holdObject. The last user of an empty object removes its directory.
func (t *Tier) releaseObject(o *object) {
	o.shard.mu.Lock()
	o.users--
	if o.users > 0 || !o.isEmptyLocked() {
		o.shard.mu.Unlock()
		return
	}
	removed := make(chan struct{})
	o.removed = removed
	o.shard.mu.Unlock()
	dir := o.hash.dir(t.dir)
	for _, name := range []string{zeroLogFile, metadataFile, keyFile, ""} {
		_ = t.fs().Remove(filepath.Join(dir, name)) // the next Open removes the rest
	}
	o.shard.mu.Lock()
	delete(o.shard.objects, o.hash)
	o.shard.mu.Unlock()
	close(removed)
}

func (o *object) isEmptyLocked() bool { return len(o.chunks.entries)+len(o.zeros) == 0 }

func (o *object) isZero(index uint32) bool {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	_, ok := o.zeros[index]
	return ok
}

func (o *object) hasChunk(index uint32) bool {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	return o.chunks.find(index) != nil
}

// chunkIndexes lists the indexes of the chunks that have a file, and of those that have only
// zeros.
func (o *object) chunkIndexes() (chunks, zeros []uint32) {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	for _, e := range o.chunks.entries {
		chunks = append(chunks, e.index)
	}
	return chunks, slices.Collect(maps.Keys(o.zeros))
}

func (o *object) nextGeneration() uint32 {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	o.lastGeneration++
	return o.lastGeneration
}

// Lookup returns the entry of a chunk in the index, without I/O. While RenameObject moves a
// chunk, the old key has it until the new one has it. A chunk of zeros has no file and no
// length. The digest of a chunk from before Open is unknown until OpenChunk reads it. Lookup finds
// no file while the disk or the object is out of use.
func (t *Tier) Lookup(key chunk.Key, index int) (d chunk.Digest, length int, zero, ok bool) {
	o, mu := t.lockObject(hashKey(key))
	defer mu.Unlock()
	if o == nil || index < 0 {
		return d, 0, false, false
	}
	if _, zero = o.zeros[uint32(index)]; zero {
		return d, 0, true, true
	}
	e := o.chunks.find(uint32(index))
	if m := o.moving; e == nil && m != nil && m.index == uint32(index) {
		e = &m.chunkEntry
	}
	if e == nil || o.stuck || t.fs().stopped() {
		return d, 0, false, false
	}
	return e.digest, int(e.length), false, true
}

// MarkPresent sets have[i] for each chunk i that Lookup finds. It is much faster than a Lookup of each one. It also marks the
// chunks of a disk that is out of use: nobody should copy them again in advance.
func (t *Tier) MarkPresent(key chunk.Key, have []bool) {
	o, mu := t.lockObject(hashKey(key))
	defer mu.Unlock()
	if o == nil {
		return
	}
	mark := func(index uint32) {
		if int64(index) < int64(len(have)) {
			have[index] = true
		}
	}
	for i := range o.chunks.entries {
		mark(o.chunks.entries[i].index)
	}
	for index := range o.zeros {
		mark(index)
	}
	if o.moving != nil {
		mark(o.moving.index)
	}
}

// Changes returns a number that grows after each change of the results of Objects and MarkPresent.
func (t *Tier) Changes() int64 { return t.counters.changes.Load() }
