package cachestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
)

// A form is a shorter representation of a chunk, such as its compressed bytes. The disk tier keeps forms like chunks,
// under a key that no reader and no other node can name. Each form begins with the digest of its chunk, so a form of
// other bytes is never used. Forms that the disk doesn't take stay in a small part of the heap.
const (
	// formKinds is the number of forms that a chunk can have.
	formKinds = 4
	// maxFormMemory limits the forms in the heap, also those that slow clients still read.
	maxFormMemory = 64 << 20
	// formOverhead is about the memory that a form needs besides its data.
	formOverhead = 256
	digestBytes  = len(chunk.Digest{})
)

var errFormNotKept = errors.New("cachestore: the form has no space, or its chunk has left the cache")

func formsKey(key chunk.Key) chunk.Key {
	//mutate:replace cmd/tests/systest.TestCompressedChunksSurviveUpgradeAndWayBack "f:" => "g:"
	return "f:" + key
}

func formID(id chunkID, kind int) chunkID {
	return chunkID{formsKey(id.key), id.index*formKinds + kind}
}

// Digest returns the digest of a chunk, if this node knows it. A chunk of zeros has the zero digest. Digest does no I/O.
func (s *Store) Digest(o chunk.Object, index int) (_ chunk.Digest, known bool) {
	return s.digestOf(s.currentID(o, index))
}

func (s *Store) digestOf(id chunkID) (chunk.Digest, bool) {
	if d, known := s.knownDigest(id); known || s.disk == nil {
		return d, known
	}
	d, _, zero, ok := s.disk.tier.Lookup(id.key, id.index)
	if zero {
		return chunk.Digest{}, true
	}
	return d, ok && d.IsKnown()
}

// HasForm reports whether OpenForm will probably find a form. It does no I/O.
func (s *Store) HasForm(o chunk.Object, index, kind int) bool {
	id := formID(s.currentID(o, index), kind)
	if s.disk != nil {
		if _, _, _, ok := s.disk.tier.Lookup(id.key, id.index); ok {
			return true
		}
	}
	return s.forms.contains(id)
}

// AddForm keeps a form of the chunk with the digest source. kind is below 4. data may be empty, and must be at least 32
// bytes shorter than a full chunk.
func (s *Store) AddForm(ctx context.Context, o chunk.Object, index, kind int, source chunk.Digest, data []byte) error {
	record := append(append(make([]byte, 0, digestBytes+len(data)), source[:]...), data...)
	s.namesMu.RLock()
	of := s.resolveID(chunkID{o.Key, index})
	id := formID(of, kind)
	if d, known := s.digestOf(of); !known || d != source || s.dropping[of.key] > 0 {
		s.namesMu.RUnlock()
		return errFormNotKept
	}
	if s.disk != nil {
		defer s.disk.changes.begin(of.key)() // Drop waits for the rest of this call
		s.namesMu.RUnlock()
		if s.writeForm(ctx, id, record) {
			return nil
		}
	} else {
		defer s.namesMu.RUnlock()
	}
	if !s.forms.add(id, record) {
		return errFormNotKept
	}
	return nil
}

func (s *Store) writeForm(ctx context.Context, id chunkID, record []byte) (written bool) {
	s.pool.mu.Lock()
	failing := s.pool.diskDown
	s.pool.mu.Unlock()
	if failing || !s.disk.tier.Reserve(len(record)) {
		return false
	}
	var h blake3.Hasher
	_, _ = h.Write(record) // never fails
	return s.disk.tier.WriteChunk(ctx, id.key, id.index, record, h.Sum256()) == nil
}

// OpenForm returns a form of the bytes that a chunk has now. The form is not evicted until the caller closes it.
func (s *Store) OpenForm(ctx context.Context, o chunk.Object, index, kind int) (_ chunk.Form, ok bool) {
	of := s.currentID(o, index)
	source, known := s.digestOf(of)
	if !known {
		return nil, false
	}
	id := formID(of, kind)
	if f := s.forms.open(id, source); f != nil {
		return f, true
	}
	if s.disk == nil {
		return nil, false
	}
	c, err := s.disk.tier.OpenChunk(ctx, id.key, id.index)
	if err != nil {
		return nil, false
	}
	buf := formBuffers.Get().(*[diskBlockBytes]byte)
	defer formBuffers.Put(buf)
	var first []byte
	if err = c.Verify(); err == nil {
		first, err = c.ReadBlocks(buf[:], 0)
	}
	if err != nil {
		s.removeCorrupt(o, id, err)
	}
	//mutate:replace TestFormOfOtherBytesIsNotUsed !bytes.HasPrefix(first, source[:]) => first == nil
	if !bytes.HasPrefix(first, source[:]) {
		_ = c.Close() // opened for reading only
		return nil, false
	}
	s.disk.tier.Touch(id.key, id.index)
	return diskForm{c, func(err error) { s.removeCorrupt(o, id, err) }}, true
}

// removeForms removes the forms of an object.
func (s *Store) removeForms(key chunk.Key) {
	s.forms.removeObject(formsKey(key))
	if s.disk != nil {
		s.disk.tier.RemoveObject(formsKey(key))
	}
}

// renameForms moves the forms of an object to its new key.
func (s *Store) renameForms(from, to chunk.Key) {
	for index, record := range s.forms.removeObject(formsKey(from)) {
		s.forms.add(chunkID{formsKey(to), index}, record)
	}
	if s.disk != nil && s.disk.tier.RenameObject(formsKey(from), formsKey(to)) != nil {
		s.disk.tier.RemoveObject(formsKey(from))
	}
}

var formBuffers = sync.Pool{New: func() any { return new([diskBlockBytes]byte) }}

// diskForm is an open form on disk.
type diskForm struct {
	diskChunk
	remove func(cause error)
}

func (f diskForm) Len() int { return f.diskChunk.Len() - digestBytes }

// WriteTo verifies each block right before it writes it.
func (f diskForm) WriteTo(w io.Writer) (n int64, err error) {
	buf := formBuffers.Get().(*[diskBlockBytes]byte)
	defer formBuffers.Put(buf)
	for int(n) < f.Len() {
		b, err := f.ReadBlocks(buf[:], digestBytes+int(n))
		if err != nil {
			f.remove(err)
			return n, fmt.Errorf("a compressed chunk on the cache disk: %w", err)
		}
		k, err := w.Write(b)
		if n += int64(k); err != nil {
			return n, err
		}
	}
	return n, nil
}

// heapForms are the forms in the heap. The least recently used ones give way.
type heapForms struct {
	mu    sync.Mutex
	byID  *simplelru.LRU[chunkID, *heapForm]
	bytes int // also of removed forms that are open
}

type heapForm struct {
	all    *heapForms
	record []byte
	users  int // the list, and each reader; guarded by all.mu
}

func newHeapForms() *heapForms {
	// NewLRU fails only for a size of 0. add bounds the bytes.
	byID, _ := simplelru.NewLRU(math.MaxInt, func(_ chunkID, f *heapForm) { f.releaseLocked() })
	return &heapForms{byID: byID}
}

func (h *heapForms) contains(id chunkID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byID.Contains(id)
}

// add returns false if open forms leave no space.
func (h *heapForms) add(id chunkID, record []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byID.Remove(id)
	for h.bytes+len(record)+formOverhead > maxFormMemory {
		if _, _, ok := h.byID.RemoveOldest(); !ok {
			return false
		}
	}
	h.bytes += len(record) + formOverhead
	h.byID.Add(id, &heapForm{all: h, record: record, users: 1})
	return true
}

func (h *heapForms) open(id chunkID, source chunk.Digest) *heapForm {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, ok := h.byID.Get(id)
	if !ok || !bytes.HasPrefix(f.record, source[:]) {
		return nil
	}
	f.users++
	return f
}

// removeObject returns the records of the removed forms by their index.
func (h *heapForms) removeObject(key chunk.Key) map[int][]byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	removed := map[int][]byte{}
	for _, id := range h.byID.Keys() {
		if f, _ := h.byID.Peek(id); id.key == key {
			removed[id.index] = f.record
			h.byID.Remove(id)
		}
	}
	return removed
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
	if f.users--; f.users == 0 {
		f.all.bytes -= len(f.record) + formOverhead
	}
}
