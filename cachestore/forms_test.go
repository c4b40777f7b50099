package cachestore

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

// storeWithForm returns a store with one chunk and a form of it. dir is the folder of the disk tier, or "".
func storeWithForm(t *testing.T, dir string, form []byte) (*Store, chunk.Object) {
	t.Helper()
	c := testConfig(8)
	c.Geometry.ChunkSize, c.Memory = 2*diskBlockBytes, 16*diskBlockBytes
	if dir != "" {
		c.Disk = disk.Config{Path: dir, Size: 1 << 30, HighMark: 1, LowMark: 1}
	}
	s, err := Open(t.Context(), c)
	testkit.Must(t, err)
	t.Cleanup(func() { closeStore(t, s) })
	data := randomImage(int(c.Geometry.ChunkSize))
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

func formFile(t *testing.T, dir string, o chunk.Object) string {
	t.Helper()
	name := formsKey(o.Key).DirName()
	files, err := filepath.Glob(filepath.Join(dir, name[:2], name, "00000001-*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the files of the form are %v, %v", files, err)
	}
	return files[0]
}

// damageForm changes a byte in the file of the form.
func damageForm(t *testing.T, dir string, o chunk.Object, off int) {
	t.Helper()
	file := formFile(t, dir, o)
	b, err := os.ReadFile(file)
	testkit.Must(t, err)
	b[(off+len(b))%len(b)] ^= 1
	testkit.Must(t, os.WriteFile(file, b, 0o600))
}

func TestDamagedFormIsNeverOpened(t *testing.T) {
	form := testkit.Bytes(diskBlockBytes + 1000)
	check := func(s *Store, o chunk.Object, where string) {
		if _, ok := s.OpenForm(t.Context(), o, 0, 1); ok || s.HasForm(o, 0, 1) || s.HasLostForm(o, 0, 1) {
			t.Errorf("damage %s: opened: %v, kept: %v, lost: %v", where, ok, s.HasForm(o, 0, 1), s.HasLostForm(o, 0, 1))
		}
	}
	for _, off := range []int{0, digestBytes, len(form), -1} {
		for _, heapIsFull := range []bool{false, true} {
			dir := t.TempDir()
			s, o := storeWithForm(t, dir, form)
			if heapIsFull {
				s.forms.reserve(maxFormMemory - formOverhead)
				if got, _ := readForm(t, s, o); !bytes.Equal(got, form) {
					t.Errorf("with a full heap, the form has %d other bytes", len(got))
				}
			}
			damageForm(t, dir, o, off)
			check(s, o, fmt.Sprint("at ", off, " with a full heap: ", heapIsFull))
		}
	}
	s, o := storeWithForm(t, "", form)
	s.forms.byID.Values()[0].record[len(form)] ^= 1
	check(s, o, "in memory")
}

func TestOpenFormSurvivesDamageOfItsFile(t *testing.T) {
	dir, form := t.TempDir(), testkit.Bytes(diskBlockBytes+1000)
	s, o := storeWithForm(t, dir, form)
	f, _ := s.OpenForm(t.Context(), o, 0, 1)
	damageForm(t, dir, o, len(form))
	if second, _ := readForm(t, s, o); !bytes.Equal(second, form) {
		t.Error("a second reader does not share the copy")
	}
	var got bytes.Buffer
	_, err := f.WriteTo(&got)
	f.Close()
	if err != nil || !bytes.Equal(got.Bytes(), form) || s.forms.bytes != 0 {
		t.Errorf("got %d bytes, %v; the heap keeps %d bytes", got.Len(), err, s.forms.bytes)
	}
}

func TestEvictedFormCountsAsLostForSomeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, o := storeWithForm(t, "", []byte("form"))
		if s.HasLostForm(o, 0, 1) || s.HasLostForm(o, 0, 0) || !s.HasSpaceForForm() {
			t.Error("a form is lost, or the space is used")
		}
		s.forms.add(chunkID{"other", 0}, make([]byte, maxFormMemory-formOverhead))
		if !s.HasLostForm(o, 0, 1) || s.HasSpaceForForm() {
			t.Error("the form is not lost, or there is space")
		}
		if time.Sleep(addedFormsLife); s.HasLostForm(o, 0, 1) {
			t.Error("the form is lost for ever")
		}
	})
}

// The disk tier can evict a form after OpenForm has found it in the index.
func TestFormThatVanishesWhileItOpensCountsAsLost(t *testing.T) {
	dir := t.TempDir()
	s, o := storeWithForm(t, dir, []byte("form"))
	testkit.Must(t, os.Remove(formFile(t, dir, o)))
	if _, ok := readForm(t, s, o); ok || !s.HasLostForm(o, 0, 1) {
		t.Errorf("opened: %t, lost: %t", ok, s.HasLostForm(o, 0, 1))
	}
}

func TestOpenFormsCountAgainstMemoryLimit(t *testing.T) {
	h, record := newHeapForms(), make([]byte, maxFormMemory/2)
	h.add(chunkID{"a", 0}, record)
	open := h.open(chunkID{"a", 0})
	if h.add(chunkID{"a", 1}, record) {
		t.Error("a form takes the space of an open one")
	}
	open.Close()
	if !h.add(chunkID{"a", 1}, record) || !h.add(chunkID{"a", 2}, record) || h.contains(chunkID{"a", 1}) {
		t.Error("old forms don't give way")
	}
}
