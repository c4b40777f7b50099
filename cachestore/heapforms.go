package cachestore

import (
	"io"
	"math"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/chunk"
)

const (
	// maxFormMemory limits the forms in the heap, also those that slow clients still read.
	maxFormMemory = 64 << 20
	// formOverhead is about the memory that a form needs besides its data.
	formOverhead = 256
)

// heapForms are the forms in the heap. A new form evicts the least recently used ones.
type heapForms struct {
	mu     sync.Mutex
	byID   *simplelru.LRU[chunkID, *heapForm]
	copies map[chunkID]*heapForm // of forms on disk, while they have readers
	bytes  int                   // also of removed forms that are open
}

type heapForm struct {
	all      *heapForms
	id       chunkID
	record   []byte
	checksum uint64
	users    int // byID, and each reader; guarded by all.mu
}

func newHeapForms() *heapForms {
	// NewLRU fails only for a size of 0. add bounds the bytes.
	byID, _ := simplelru.NewLRU(math.MaxInt, func(_ chunkID, f *heapForm) { f.releaseLocked() })
	return &heapForms{byID: byID, copies: map[chunkID]*heapForm{}}
}

func (h *heapForms) newForm(id chunkID, record []byte) *heapForm {
	return &heapForm{all: h, id: id, record: record, checksum: xxhash.Sum64(record), users: 1}
}

func (h *heapForms) contains(id chunkID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byID.Contains(id)
}

func (h *heapForms) hasSpace(n int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes+n+formOverhead <= maxFormMemory
}

// reserve takes the space for a record of n bytes. It returns false if open forms leave no space.
func (h *heapForms) reserve(n int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.bytes+n+formOverhead > maxFormMemory {
		if _, _, ok := h.byID.RemoveOldest(); !ok {
			return false
		}
	}
	h.bytes += n + formOverhead
	return true
}

func (h *heapForms) cancelReservation(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bytes -= n + formOverhead
}

// add returns false if open forms leave no space.
func (h *heapForms) add(id chunkID, record []byte) bool {
	if !h.reserve(len(record)) {
		return false
	}
	f := h.newForm(id, record)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byID.Remove(id)
	h.byID.Add(id, f)
	return true
}

// share opens a heap copy of a disk form. The caller has reserved the space for the copy. Further readers use the same copy.
func (h *heapForms) share(id chunkID, record []byte) *heapForm {
	f := h.newForm(id, record)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.copies[id] = f
	return f
}

func (h *heapForms) open(id chunkID) *heapForm {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, ok := h.byID.Get(id)
	if !ok {
		f = h.copies[id]
	}
	if f != nil {
		f.users++
	}
	return f
}

func (h *heapForms) remove(id chunkID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byID.Remove(id)
	delete(h.copies, id)
}

// removeObject returns the intact records of the removed forms by their index.
func (h *heapForms) removeObject(key chunk.Key) map[int][]byte {
	var removed []*heapForm
	h.mu.Lock()
	for _, f := range h.byID.Values() {
		if f.id.key == key {
			removed = append(removed, f)
			h.byID.Remove(f.id)
		}
	}
	h.mu.Unlock()
	records := map[int][]byte{}
	for _, f := range removed {
		if f.isIntact() {
			records[f.id.index] = f.record
		}
	}
	return records
}

func (f *heapForm) isIntact() bool {
	//mutate:replace TestDamagedFormIsNeverOpened == f.checksum => == f.checksum || true
	return xxhash.Sum64(f.record) == f.checksum
}

func (f *heapForm) Len() int { return len(f.record) - digestBytes }

func (f *heapForm) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(f.record[digestBytes:])
	return int64(n), err
}

func (f *heapForm) Close() error {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.releaseLocked()
	return nil
}

func (f *heapForm) releaseLocked() {
	if f.users--; f.users > 0 {
		return
	}
	f.all.bytes -= len(f.record) + formOverhead
	if f.all.copies[f.id] == f {
		delete(f.all.copies, f.id)
	}
}
