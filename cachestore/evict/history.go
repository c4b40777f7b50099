package evict

import "glimpse/cachestore/chunk"

// History is what Weighted knows about a key, except for the time.
type History struct {
	Reads chunk.Reads
	Role  chunk.Role
	Mark  Mark
}

// Mark adds to the number of reads. The disk tier saves these numbers. A mark only rises.
type Mark uint8

const (
	unmarked Mark = iota
	archived      // probably nobody reads the data
	expected      // a client has read the data, or probably will
	repeated      // a second read has begun, or another node has seen one
)

// ReadOnce is the history of a key about which nothing is known.
func ReadOnce() History { return History{Reads: chunk.OneRead, Mark: expected} }

// Use is an event in the life of a key. The zero value is the begin of a read by a client.
type Use struct {
	Purpose chunk.Purpose
	Role    chunk.Role
	// Reads is set at the end of a read.
	Reads chunk.Reads
	// IsPassedOn says that another node takes the data from this one.
	IsPassedOn bool
}

// almostOneRead allows for the rounding of ranges.
const almostOneRead = chunk.OneRead - chunk.OneRead/16

func (h History) wholeReads() int { return (int(h.Reads) + int(chunk.OneRead)/4) / int(chunk.OneRead) }

func (h History) isRepeated() bool { return h.Mark == repeated || h.wholeReads() > 1 }

// after returns the history after a use.
func (h History) after(u Use) History {
	switch {
	case u.Purpose == chunk.ForPopular, u.Purpose.HasClient() && u.Reads == 0 && h.Reads >= almostOneRead:
		h.Mark = repeated
	case u.Purpose == chunk.ForArchive:
		h.Mark = max(h.Mark, archived)
	default:
		h.Mark = max(h.Mark, expected)
	}
	h.Reads = h.Reads.Plus(u.Reads)
	// An upload is the only copy until its owner has taken it. A second copy stays one while clients read it.
	mayFall := h.Role == chunk.Owned && (u.IsPassedOn || h.isRepeated())
	if u.Role != 0 && (h.Role == 0 || u.Role < h.Role || mayFall) {
		h.Role = u.Role
	}
	return h
}

// absentKeys has the histories of keys that are evicted, refused or not yet written, by their hashes. It forgets the
// older half at once. Two keys with the same hash are rare, and only change how long one of them stays.
type absentKeys struct{ newer, older map[uint32]History }

// minAbsentKeys covers the keys on their way into an almost empty cache.
const minAbsentKeys = 128

func (a *absentKeys) take(hash uint32) History {
	h, ok := a.newer[hash]
	if !ok {
		h = a.older[hash]
	}
	delete(a.newer, hash)
	delete(a.older, hash)
	return h
}

func (a *absentKeys) put(hash uint32, h History, cachedKeys int) {
	if a.newer == nil || len(a.newer) >= max(minAbsentKeys, cachedKeys*7/8) {
		a.newer, a.older = map[uint32]History{}, a.newer
	}
	a.newer[hash] = h
}
