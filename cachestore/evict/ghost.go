package evict

// ghost remembers the hashes of evicted keys. At the limit it forgets the oldest. Two keys with
// the same hash are rare, and only cause that a key stays longer than it should.
type ghost struct {
	hashes []uint32          // in order of their addition
	latest map[uint32]uint32 // number of the last addition of a hash; the numbers may wrap around
	oldest uint32            // number of hashes[0]
}

func newGhost() ghost { return ghost{latest: map[uint32]uint32{}} }

// add remembers h, and forgets the oldest hashes above the limit.
func (g *ghost) add(h uint32, limit int) {
	g.latest[h] = g.oldest + uint32(len(g.hashes))
	g.hashes = append(g.hashes, h)
	for len(g.hashes) > max(limit, 1) {
		if first := g.hashes[0]; g.latest[first] == g.oldest {
			delete(g.latest, first)
		}
		g.hashes = g.hashes[1:]
		g.oldest++
	}
}

func (g *ghost) contains(h uint32) bool {
	_, ok := g.latest[h]
	return ok
}

func (g *ghost) remove(h uint32) { delete(g.latest, h) }
