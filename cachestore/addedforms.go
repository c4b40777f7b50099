package cachestore

import (
	"math/big"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
)

const (
	// addedFormsLife is the time after the last new form of an object in which its missing forms count as lost.
	addedFormsLife = 15 * time.Minute
	// maxAddedObjects limits the objects in addedForms. Each needs 4 bits for a chunk.
	maxAddedObjects = 4096
)

// addedForms remembers which forms the cache has got recently, also if it has not kept them.
type addedForms struct {
	mu    sync.Mutex
	byKey *simplelru.LRU[chunk.Key, *addedSet]
}

type addedSet struct {
	indexes big.Int // one bit for each form
	expires time.Time
}

func newAddedForms() *addedForms {
	byKey, _ := simplelru.NewLRU[chunk.Key, *addedSet](maxAddedObjects, nil) // fails only for a size of 0
	return &addedForms{byKey: byKey}
}

// findLocked returns nil if the object has no recent forms.
func (a *addedForms) findLocked(key chunk.Key) *addedSet {
	if set, ok := a.byKey.Get(key); ok && time.Now().Before(set.expires) {
		return set
	}
	return nil
}

func (a *addedForms) add(id chunkID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	set := a.findLocked(id.key)
	if set == nil {
		set = new(addedSet)
		a.byKey.Add(id.key, set)
	}
	set.indexes.SetBit(&set.indexes, id.index, 1)
	set.expires = time.Now().Add(addedFormsLife)
}

func (a *addedForms) contains(id chunkID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	set := a.findLocked(id.key)
	return set != nil && set.indexes.Bit(id.index) == 1
}

func (a *addedForms) remove(id chunkID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if set := a.findLocked(id.key); set != nil {
		set.indexes.SetBit(&set.indexes, id.index, 0)
	}
}

func (a *addedForms) removeObject(key chunk.Key) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byKey.Remove(key)
}

func (a *addedForms) rename(from, to chunk.Key) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if set := a.findLocked(from); set != nil {
		a.byKey.Remove(from)
		a.byKey.Add(to, set)
	}
}
