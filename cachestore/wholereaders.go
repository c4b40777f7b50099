package cachestore

import (
	"sync"

	"glimpse/cachestore/chunk"
)

// wholeReaders counts the clients that read all of an object now; see Remote.Storms.
type wholeReaders struct {
	mu    sync.Mutex
	byKey map[chunk.Key]int
}

// add changes the count of an object. w may be nil.
func (w *wholeReaders) add(key chunk.Key, n int) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey[key] += n; w.byKey[key] == 0 {
		delete(w.byKey, key)
	}
}

// areSeveral reports whether a later client still needs the chunks that an earlier one fetches. w may be nil.
func (w *wholeReaders) areSeveral(key chunk.Key) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	//mutate:false TestDiskKeepsDataOfSeveralDownloads
	//mutate:true TestDiskKeepsDataOfSeveralDownloads
	return w.byKey[key] > 1
}
