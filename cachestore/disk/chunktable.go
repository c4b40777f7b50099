package disk

import (
	"cmp"
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// chunkEntry describes the file of a chunk. It has no pointer, so the garbage collector does not read the index.
type chunkEntry struct {
	index, length, generation uint32
	state                     uint8
	digest                    chunk.Digest // chunk.UnknownDigest until the trailer is read
}

const (
	stateUnread     uint8 = iota // written, or found after a clean stop
	stateUnverified              // found after an unclean stop
	stateVerified                // completely verified since Open
)

// chunkInfo is an entry that enters or leaves a table.
type chunkInfo struct {
	chunkEntry
	pin     *pin          // nil if no reader has the file open
	history evict.History // set by takeChunk
}

// chunkTable contains the chunks of one object that have a file. It is a sorted slice, which needs half the memory of a map. At
// most a quarter of it is unused.
type chunkTable struct {
	entries []chunkEntry
	pins    []*pin // of the open chunks, and of some that were closed since the last call of pinOf
}

func (c *chunkTable) search(index uint32) (position int, ok bool) {
	return slices.BinarySearchFunc(c.entries, index, func(e chunkEntry, index uint32) int { return cmp.Compare(e.index, index) })
}

// find returns nil if the table has no such chunk. The result is valid until the next change of the table.
func (c *chunkTable) find(index uint32) *chunkEntry {
	if i, ok := c.search(index); ok {
		return &c.entries[i]
	}
	return nil
}

// put adds a chunk, unless the table has a newer generation. If there are two, it returns the older one.
func (c *chunkTable) put(info chunkInfo) (older chunkInfo, exists bool) {
	i, exists := c.search(info.index)
	switch {
	case exists && c.entries[i].generation > info.generation:
		return info, true
	case exists:
		older = chunkInfo{chunkEntry: c.entries[i], pin: c.takePin(info.index)}
		c.entries[i] = info.chunkEntry
	default:
		if n := len(c.entries); n == cap(c.entries) {
			c.resize(n + n/8 + 1)
		}
		c.entries = slices.Insert(c.entries, i, info.chunkEntry)
	}
	if info.pin != nil {
		c.pins = append(c.pins, info.pin)
	}
	return older, exists
}

// take removes a chunk that the table has.
func (c *chunkTable) take(index uint32) chunkInfo {
	i, _ := c.search(index)
	info := chunkInfo{chunkEntry: c.entries[i], pin: c.takePin(index)}
	c.entries = slices.Delete(c.entries, i, i+1)
	if n := len(c.entries); 4*n < 3*cap(c.entries) {
		c.resize(n)
	}
	return info
}

func (c *chunkTable) resize(capacity int) {
	c.entries = append(make([]chunkEntry, 0, capacity), c.entries...)
}

func (c *chunkTable) findPin(index uint32) *pin {
	if i := slices.IndexFunc(c.pins, func(p *pin) bool { return p.index == index }); i >= 0 {
		return c.pins[i]
	}
	return nil
}

func (c *chunkTable) takePin(index uint32) *pin {
	found := c.findPin(index)
	c.pins = slices.DeleteFunc(c.pins, func(p *pin) bool { return p == found })
	return found
}

// pinOf returns the pin of a chunk, which may be new, and forgets those without readers. The caller also holds diskUsage.mu.
func (c *chunkTable) pinOf(e *chunkEntry) *pin {
	p := c.findPin(e.index)
	if p == nil {
		p = &pin{index: e.index, cost: diskCost(int(e.length))}
		c.pins = append(slices.DeleteFunc(c.pins, func(p *pin) bool { return p.count == 0 }), p)
	}
	return p
}
