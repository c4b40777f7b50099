package evict

import "slices"

const (
	setSize = 8
	minSets = 32 // for the keys on their way into an almost empty cache
)

// absentKeys has the histories of keys that are evicted, refused or not yet written. A hash selects a set, which
// forgets its oldest key. A map would need up to three times the memory. Two keys with the same hash are rare, and only
// change how long one of them stays.
type absentKeys struct{ sets [][setSize]absentKey }

type absentKey struct {
	hash    uint32
	history History
}

func (a *absentKeys) setOf(hash uint32) []absentKey { return a.sets[hash%uint32(len(a.sets))][:] }

func (a *absentKeys) take(hash uint32) History {
	set := a.setOf(hash)
	for i, k := range set {
		if k.hash == hash {
			copy(set[i:], set[i+1:])
			set[setSize-1] = absentKey{}
			return k.history
		}
	}
	return History{}
}

func (a *absentKeys) put(k absentKey) {
	set := a.setOf(k.hash)
	copy(set[1:], set)
	set[0] = k
}

// grow makes room for about 1.3 times the cached keys. With a longer memory, regular scans would look popular.
func (a *absentKeys) grow(cachedKeys int) {
	old, wanted := a.sets, max(minSets, cachedKeys*4/3/setSize)
	if wanted <= len(old)+len(old)/16 {
		return
	}
	a.sets = make([][setSize]absentKey, wanted)
	for _, set := range old {
		for _, k := range slices.Backward(set[:]) {
			if k != (absentKey{}) {
				a.put(k)
			}
		}
	}
}
