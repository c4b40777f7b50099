package cachestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// A form is a shorter representation of a chunk, such as its compressed bytes. The disk tier keeps forms like chunks,
// under a key that no reader and no other node can name. Each form begins with the digest of its chunk, so a form of
// other bytes is never used. Forms that the disk doesn't take stay in a small part of the heap.
const (
	// formKinds is the number of forms that a chunk can have.
	formKinds   = 4
	digestBytes = len(chunk.Digest{})
)

var (
	errFormNotKept      = errors.New("cachestore: the form has no space, or its chunk has left the cache")
	errFormOfOtherBytes = errors.New("cachestore: the form belongs to other bytes")
)

func formsKey(key chunk.Key) chunk.Key {
	//mutate:replace cmd/tests/systest/cluster.TestCompressedChunksSurviveUpgradeAndWayBack "f:" => "g:"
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

// HasLostForm reports whether the cache has recently evicted or refused a form, so that it would probably lose the form again.
// It does no I/O.
func (s *Store) HasLostForm(o chunk.Object, index, kind int) bool {
	return s.addedForms.contains(formID(s.currentID(o, index), kind)) && !s.HasForm(o, index, kind)
}

// HasSpaceForForm reports whether the cache can keep one more form without evicting anything.
func (s *Store) HasSpaceForForm() bool {
	if s.disk == nil {
		return s.forms.hasSpace(int(s.geometry.ChunkSize))
	}
	const filled = 0.99 // below the usual marks of the pruner
	d := s.disk.tier.Stats()
	return !d.Degraded && float64(d.Bytes+d.Reserved+s.geometry.ChunkSize) <= filled*float64(d.Limit)
}

// AddForm keeps a form of the chunk with the digest source. kind is below 4. data may be empty, and must be at least 32
// bytes shorter than a full chunk.
func (s *Store) AddForm(ctx context.Context, o chunk.Object, index, kind int, source chunk.Digest, data []byte) error {
	record := append(append(make([]byte, 0, digestBytes+len(data)), source[:]...), data...)
	defer func() { s.addedForms.add(formID(s.currentID(o, index), kind)) }()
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
	if !s.disk.tier.Reserve(len(record)) {
		return false
	}
	var h blake3.Hasher
	_, _ = h.Write(record) // never fails
	return s.disk.tier.WriteChunk(ctx, id.key, id.index, record, h.Sum256()) == nil
}

// OpenForm returns a form of the bytes that a chunk has now, after a check of the whole form. The form is not evicted until
// the caller closes it. OpenForm removes a damaged form, which does not count as lost.
func (s *Store) OpenForm(ctx context.Context, o chunk.Object, index, kind int) (_ chunk.Form, ok bool) {
	of := s.currentID(o, index)
	source, known := s.digestOf(of)
	if !known {
		return nil, false
	}
	id := formID(of, kind)
	if f := s.forms.open(id); f != nil {
		intact := f.isIntact()
		if intact && bytes.HasPrefix(f.record, source[:]) {
			return f, true
		}
		_ = f.Close() // never fails
		s.forms.remove(id)
		s.addedForms.remove(id)
		if !intact {
			s.stats.addVerifyFailure(sourceMemory)
			s.log.Error("removed a corrupt compressed chunk from memory", "image", o.ImageID(), "key", of.key, "index", index)
		}
	}
	if s.disk == nil {
		return nil, false
	}
	if _, _, _, ok := s.disk.tier.Lookup(id.key, id.index); !ok {
		return nil, false
	}
	return s.openDiskForm(ctx, o, id, source)
}

// openDiskForm is OpenForm for a form on disk.
func (s *Store) openDiskForm(ctx context.Context, o chunk.Object, id chunkID, source chunk.Digest) (_ chunk.Form, ok bool) {
	c, err := s.openDiskChunk(ctx, o, id)
	if errors.Is(err, chunk.ErrCorrupt) {
		s.addedForms.remove(id)
	}
	if err != nil {
		return nil, false
	}
	file := diskForm{c, func(cause error) {
		s.removeCorrupt(o, id, c, cause)
		s.addedForms.remove(id)
	}}
	f, err := s.loadForm(file, id, source)
	switch {
	case err == nil:
		s.disk.tier.Touch(id.key, id.index, evict.Use{Reads: chunk.OneRead})
		return f, true
	case errors.Is(err, errFormOfOtherBytes):
		s.disk.tier.RemoveChunk(id.key, id.index)
		s.addedForms.remove(id)
	case ctx.Err() == nil && !isNotOnDisk(err): // a form that was evicted meanwhile counts as lost
		file.remove(err)
	}
	_ = file.Close() // opened for reading only
	return nil, false
}

// loadForm copies a form to the heap, because a response can't continue after half a form. If open forms have filled
// the heap, the form stays on the disk. Only damage between this check and the write then cuts the response.
// After an error, the caller must close f.
func (s *Store) loadForm(f diskForm, id chunkID, source chunk.Digest) (chunk.Form, error) {
	if err := f.checkSource(source); err != nil {
		return nil, err
	}
	size := f.diskChunk.Len()
	if !s.forms.reserve(size) {
		//mutate:replace TestDamagedFormIsNeverOpened f.copyTo(io.Discard, 0) => f.copyTo(io.Discard, size)
		_, err := f.copyTo(io.Discard, 0)
		return f, err
	}
	record := bytes.NewBuffer(make([]byte, 0, size))
	if _, err := f.copyTo(record, 0); err != nil {
		s.forms.cancelReservation(size)
		return nil, err
	}
	_ = f.Close() // opened for reading only
	return s.forms.share(id, record.Bytes()), nil
}

// removeForms removes the forms of an object.
func (s *Store) removeForms(key chunk.Key) {
	s.forms.removeObject(formsKey(key))
	s.addedForms.removeObject(formsKey(key))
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
	s.addedForms.rename(formsKey(from), formsKey(to))
}

var formBuffers = sync.Pool{New: func() any { return new([diskBlockBytes]byte) }}

// diskForm is an open form on disk.
type diskForm struct {
	diskChunk
	remove func(cause error)
}

func (f diskForm) Len() int { return f.diskChunk.Len() - digestBytes }

func (f diskForm) checkSource(source chunk.Digest) error {
	if err := f.Verify(); err != nil {
		return err
	}
	buf := formBuffers.Get().(*[diskBlockBytes]byte)
	defer formBuffers.Put(buf)
	first, err := f.ReadBlocks(buf[:], 0)
	//mutate:false TestFormOfOtherBytesIsNotUsed
	if err == nil && !bytes.HasPrefix(first, source[:]) {
		return errFormOfOtherBytes
	}
	return err
}

func (f diskForm) WriteTo(w io.Writer) (int64, error) {
	n, err := f.copyTo(w, digestBytes)
	if errors.Is(err, chunk.ErrCorrupt) {
		f.remove(err)
	}
	return n, err
}

// copyTo writes the record from off on. It verifies each block right before it writes it.
func (f diskForm) copyTo(w io.Writer, off int) (n int64, err error) {
	buf := formBuffers.Get().(*[diskBlockBytes]byte)
	defer formBuffers.Put(buf)
	for off+int(n) < f.diskChunk.Len() {
		b, err := f.ReadBlocks(buf[:], off+int(n))
		if err != nil {
			return n, fmt.Errorf("a compressed chunk on the cache disk: %w", err)
		}
		k, err := w.Write(b)
		if n += int64(k); err != nil {
			return n, err
		}
	}
	return n, nil
}
