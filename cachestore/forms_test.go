package cachestore

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

// storeWithForm returns a store with one chunk and a form of it. dir is the folder of the disk tier, or "".
func storeWithForm(t *testing.T, dir string, form []byte) (*Store, chunk.Object) {
	t.Helper()
	c := testConfig(8)
	if dir != "" {
		c.Disk = disk.Config{Path: dir, Size: 1 << 30, HighMark: 1, LowMark: 1}
	}
	s, err := Open(t.Context(), c)
	testkit.Must(t, err)
	t.Cleanup(func() { closeStore(t, s) })
	data := randomImage(int(testGeometry.ChunkSize))
	o := testObject(data)
	expectRange(t, s.NewLevel("home", &origin{data: data}), o, 0, o.Size, data)
	source, _ := s.Digest(o, 0)
	testkit.Must(t, s.AddForm(t.Context(), o, 0, 1, source, form))
	if got, ok := readForm(t, s, o); !ok || !bytes.Equal(got, form) {
		t.Fatalf("the new form has %d bytes, found: %v", len(got), ok)
	}
	return s, o
}

func readForm(t *testing.T, s *Store, o chunk.Object) (_ []byte, ok bool) {
	t.Helper()
	f, ok := s.OpenForm(t.Context(), o, 0, 1)
	if !ok {
		return nil, false
	}
	defer f.Close()
	var b bytes.Buffer
	_, err := f.WriteTo(&b)
	return b.Bytes(), err == nil
}

func TestFormOfOtherBytesIsNotUsed(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		s, o := storeWithForm(t, dir, []byte("form"))
		s.observed.add(chunkID{o.Key, 0}, chunk.Digest{1}, 1)
		if got, ok := readForm(t, s, o); ok {
			t.Errorf("with the disk %q, other bytes have the form %q", dir, got)
		}
	}
}

func TestFormsAreDroppedWithTheirObject(t *testing.T) {
	for _, dir := range []string{"", t.TempDir()} {
		s, o := storeWithForm(t, dir, []byte("form"))
		if listed := s.Objects(); len(listed) != 1 {
			t.Errorf("the objects are %v", listed)
		}
		source, _ := s.Digest(o, 0)
		s.Drop(o.Key)
		if err := s.AddForm(t.Context(), o, 0, 1, source, []byte("late")); err == nil || s.HasForm(o, 0, 1) {
			t.Errorf("with the disk %q, a form has stayed: %v", dir, err)
		}
		// The write of the chunk itself may still have reserved its space.
		testkit.WaitUntil(t, "the disk is empty", func() bool { return s.Stats().DiskBytes == 0 })
	}
}

func TestDamagedFormIsRemoved(t *testing.T) {
	dir := t.TempDir()
	s, o := storeWithForm(t, dir, []byte("form"))
	name := formsKey(o.Key).DirName()
	files, err := filepath.Glob(filepath.Join(dir, name[:2], name, "00000001-*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the files of the form are %v, %v", files, err)
	}
	b, err := os.ReadFile(files[0])
	testkit.Must(t, err)
	b[digestBytes] ^= 1
	testkit.Must(t, os.WriteFile(files[0], b, 0o600))
	if got, ok := readForm(t, s, o); ok || s.HasForm(o, 0, 1) {
		t.Errorf("the damaged form %q is still there", got)
	}
}

func TestOpenFormsCountAgainstMemoryLimit(t *testing.T) {
	h, record := newHeapForms(), make([]byte, maxFormMemory/2)
	h.add(chunkID{"a", 0}, record)
	open := h.open(chunkID{"a", 0}, chunk.Digest{})
	if h.add(chunkID{"a", 1}, record) {
		t.Error("a form takes the space of an open one")
	}
	open.Close()
	if !h.add(chunkID{"a", 1}, record) || !h.add(chunkID{"a", 2}, record) || h.contains(chunkID{"a", 1}) {
		t.Error("old forms don't give way")
	}
}
