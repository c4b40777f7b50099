package evict

import (
	"time"

	"glimpse/cachestore/chunk"
)

// History is what Weighted knows about a key, except for its idle time.
type History struct {
	Reads   chunk.Reads
	Role    chunk.Role
	Mark    Mark
	counted uint32 // end of the last counted read, in milliseconds of Weighted.now; may wrap around
}

// Mark adds to the number of reads. The disk tier saves these numbers. A mark only rises.
type Mark uint8

const (
	unmarked   Mark = iota
	archived        // probably nobody reads the data
	expected        // a client has read the data, or probably will
	repeated        // a second read has missed the data, or another node has seen one
	replicated      // repeated, and the replicator has made this further copy the second copy
)

// ReadOnce is the history of a key about which nothing is known.
func ReadOnce() History { return History{Reads: chunk.OneRead, Mark: expected} }

// Use is an event in the life of a key. The zero value is the begin of a read by a client.
type Use struct {
	Purpose chunk.Purpose
	Role    chunk.Role
	// Reads is set at the end of a read. The times are those of a chunk.Visit, and may be zero.
	Reads        chunk.Reads
	Began, Ended time.Time
	// IsPassedOn says that another node takes the data from this one.
	IsPassedOn bool
}

// almostOneRead allows for the rounding of ranges.
const almostOneRead = chunk.OneRead - chunk.OneRead/16

func (h History) wholeReads() int { return (int(h.Reads) + int(chunk.OneRead)/4) / int(chunk.OneRead) }

func (h History) isRepeated() bool { return h.Mark >= repeated || h.wholeReads() > 1 }

func (h History) isSecondCopy() bool { return h.Role == chunk.FurtherCopy && h.Mark == replicated }

// roleRank is lower for a more important copy. A second copy is just before the further copies.
func (h History) roleRank() int {
	if h.isSecondCopy() {
		return 2*int(h.Role) - 1
	}
	return 2 * int(h.Role)
}

// after returns the history after a use.
func (h History) after(u Use, isCached bool) History {
	returns := !isCached && u.Purpose.HasClient() && u.Reads == 0 && h.Reads >= almostOneRead
	switch {
	case u.Purpose == chunk.ForPopular && u.Role == chunk.FurtherCopy:
		h.Mark = replicated
	case u.Purpose == chunk.ForPopular, returns:
		h.Mark = max(h.Mark, repeated)
	case u.Purpose == chunk.ForArchive:
		h.Mark = max(h.Mark, archived)
	default:
		h.Mark = max(h.Mark, expected)
	}
	h.Reads = h.Reads.Plus(u.Reads)
	// An upload is the only copy until its owner has taken it.
	mayFall := h.Role == chunk.Owned && (u.IsPassedOn || h.isRepeated())
	if u.Role != 0 && (h.Role == 0 || u.Role < h.Role || mayFall) {
		h.Role = u.Role
	}
	return h
}
