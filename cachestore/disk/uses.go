package disk

import (
	"bytes"
	"encoding/binary"
	"maps"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
	"glimpse/registry/base/vfs"
)

// The file of uses lets the eviction policy survive a restart. All numbers are little-endian:
//
//	usesHeader, and the Unix time (8 bytes)
//	for each object: its hash (32) and the number of records (4)
//	  for each chunk, in order: index (4), idle seconds (4), reads (2), role (1) and mark (1)
//	a checksum (4)
//
// The time between a stop and a start is no idle time, because no client could read the data. So a wrong clock has no
// effect either. The Unix time is only part of the format; no node reads it.
const (
	usesHeader     = "glimpse uses 1\n"
	useRecordBytes = 12
	maxUsesBytes   = 1 << 30
	// retainedFlag in the role marks a retained chunk.
	retainedFlag = 0x80

	// The time between two saves grows with the file, to 17 minutes for a million chunks.
	minSaveInterval, saveIntervalPerChunk = 5 * time.Second, time.Millisecond
	// unknownIdle is the assumed idle time of all chunks if the file is lost.
	unknownIdle = 24 * time.Hour
)

// forEachUse calls fn for each chunk of an object, in order. fn runs under policyMu.
func (t *Tier) forEachUse(h keyHash, fn func(index uint32, history evict.History, idle time.Duration)) {
	o, mu := t.lockObject(h)
	mu.Unlock()
	if o == nil {
		return
	}
	chunks, _ := o.chunkIndexes()
	for batch := range slices.Chunk(chunks, retainBatch) {
		t.policyMu.Lock()
		for _, index := range batch {
			if history, idle, ok := t.policy.Lookup(chunkID{h, index}); ok {
				fn(index, history, idle)
			}
		}
		t.policyMu.Unlock()
	}
}

// PurposeOf returns the purpose with which another node should take over most chunks of an object.
func (t *Tier) PurposeOf(key chunk.Key) (most chunk.Purpose, ok bool) {
	counts := map[chunk.Purpose]int{}
	t.forEachUse(hashKey(key), func(_ uint32, h evict.History, idle time.Duration) {
		p := h.Purpose(idle)
		if counts[p]++; counts[p] > counts[most] {
			most = p
		}
	})
	return most, len(counts) > 0
}

// saveUsesIfDue limits what a crash loses. Only Check calls it.
func (t *Tier) saveUsesIfDue() {
	events := t.counters.touches.Load() + t.counters.changes.Load()
	interval := max(minSaveInterval, time.Duration(t.counters.chunks.Load())*saveIntervalPerChunk)
	if events != t.savedEvents && time.Since(t.savedAt) >= interval {
		t.savedEvents, t.savedAt = events, time.Now()
		t.saveUses()
	}
}

func (t *Tier) saveUses() {
	le := binary.LittleEndian
	b := le.AppendUint64([]byte(usesHeader), uint64(time.Now().Unix()))
	b = slices.Grow(b, max(0, int(t.counters.chunks.Load()))*(useRecordBytes+3))
	for i := range t.shards {
		t.shards[i].mu.Lock()
		hashes := slices.Collect(maps.Keys(t.shards[i].objects))
		t.shards[i].mu.Unlock()
		for _, hash := range hashes {
			b = le.AppendUint32(append(b, hash[:]...), 0)
			start := len(b)
			t.forEachUse(hash, func(index uint32, h evict.History, idle time.Duration) {
				//mutate:false TestRetainedChunksSurviveSmallerStart
				if t.policy.IsHeld(chunkID{hash, index}) {
					h.Role |= retainedFlag
				}
				b = le.AppendUint32(le.AppendUint32(b, index), uint32(idle/time.Second))
				b = append(le.AppendUint16(b, uint16(h.Reads)), byte(h.Role), byte(h.Mark))
			})
			le.PutUint32(b[start-4:], uint32((len(b)-start)/useRecordBytes))
		}
	}
	parts := slices.Collect(slices.Chunk(le.AppendUint32(b, checksum(b)), 1<<20)) // one long write would look slow
	if err := t.replaceFile(t.dir, usesFile, false, parts...); err != nil {
		t.log.Debug("the uses of the cached data were not saved", "error", err) // Check reports a sick disk
	}
}

// savedUses has the records of the file, by object. It is nil if the file is lost.
type savedUses map[keyHash][]byte

func (t *Tier) readUses() savedUses {
	b, _ := vfs.ReadFile(t.fs(), filepath.Join(t.dir, usesFile), maxUsesBytes) // the file may be lost
	le, start, end := binary.LittleEndian, len(usesHeader)+8, len(b)-4
	if end < start || !bytes.HasPrefix(b, []byte(usesHeader)) || checksum(b[:end]) != le.Uint32(b[end:]) {
		return nil
	}
	s := savedUses{}
	const head = len(keyHash{}) + 4
	for b = b[start:end]; len(b) >= head; {
		next := min(int64(head)+int64(le.Uint32(b[head-4:]))*useRecordBytes, int64(len(b)))
		s[keyHash(b)], b = b[head:next], b[next:]
	}
	return s
}

// find treats a chunk without a record as read once, just before the stop.
func (s savedUses) find(id chunkID) (_ evict.History, idle time.Duration, wasRetained bool) {
	if s == nil {
		return evict.ReadOnce(), unknownIdle, false
	}
	le, records := binary.LittleEndian, s[id.object]
	i, ok := sort.Find(len(records)/useRecordBytes, func(i int) int {
		return int(id.index) - int(le.Uint32(records[i*useRecordBytes:]))
	})
	if !ok {
		return evict.ReadOnce(), 0, false
	}
	r := records[i*useRecordBytes:]
	role := chunk.Role(r[10] &^ retainedFlag)
	h := evict.History{Reads: chunk.Reads(le.Uint16(r[8:])), Role: role, Mark: evict.Mark(r[11])}
	return h, time.Duration(le.Uint32(r[4:])) * time.Second, r[10]&retainedFlag != 0
}
