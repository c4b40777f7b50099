package operations

import (
	"bytes"
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

// The clusters of a qcow2 file can be in any order, so a conversion reads parts of a chunk again when the chunk is no longer in
// memory.
func TestLaterReadsOfDamagedChunkFail(t *testing.T) {
	b := newBench(t, nil)
	data := bytes.Repeat([]byte("0123456789abcdef"), 4*(maxLoaded+2))
	m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
	if err != nil {
		t.Fatal(err)
	}
	file, _, err := b.Copier.openStored(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	read := func(i int) (string, error) {
		r, err := file.disk().Open(t.Context(), int64(i)*geometry.ChunkSize+5, 10)
		if err != nil {
			return "", err
		}
		var w bytes.Buffer
		_, err = r.(*storedRange).WriteTo(&w)
		return w.String(), err
	}
	for range 3 {
		for i := range maxLoaded + 1 {
			if got, err := read(i); err != nil || got != "56789abcde" {
				t.Fatalf("chunk %d: %q, %v", i, got, err)
			}
		}
	}
	if err := b.store.List(t.Context(), func(key string, _ backends.Locator) error {
		damaged := bytes.Clone(data)
		damaged[7]++
		b.store.Damage(key, damaged)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if got, err := read(0); !errors.Is(err, chunk.ErrCorrupt) {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := read(1); err != nil || got != "56789abcde" {
		t.Errorf("got %q, %v", got, err)
	}
}
