package disk

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/vfs"
	"glimpse/cachestore/vfs/faultfs"
	"glimpse/cachestore/vfs/memfs"

	"lukechampine.com/blake3"
)

// pausingFS calls afterRename when a file has its new name.
type pausingFS struct {
	vfs.FS
	afterRename func(to string)
}

func (f pausingFS) Rename(from, to string) error {
	err := f.FS.Rename(from, to)
	f.afterRename(to)
	return err
}

// The rename stops when the file has its new name, and the index doesn't have it yet. One reader
// has found the chunk before the rename, and one comes later. Both wait until the chunk is under
// the new key.
func TestReadersWaitForMovingChunk(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const from, to = "p:a", "c:sha512:a"
		renamed, opened := make(chan struct{}), make(chan struct{})
		fs := faultfs.New(pausingFS{memfs.New(0), func(name string) {
			_, _, _, isChunk := parseFileName(filepath.Base(name))
			if isChunk && filepath.Dir(name) == hashKey(to).dir("/cache") {
				<-renamed
			}
		}})
		d := openOnFS(t, fs, 10<<20)
		b := chunkContent(from, 0)
		if !d.Reserve(len(b)) || d.WriteChunk(t.Context(), from, 0, b, blake3.Sum256(b)) != nil {
			t.Fatal("could not write the chunk")
		}
		before := d.Stats()
		fs.SetRule(func(op faultfs.Op, name string) error {
			if _, _, _, isChunk := parseFileName(filepath.Base(name)); isChunk && op == faultfs.Open {
				<-opened
			}
			return nil
		})
		results := make(chan error, 2)
		read := func() {
			_, err := d.OpenChunk(t.Context(), from, 0)
			if _, _, _, ok := d.Lookup(to, 0); !ok {
				t.Error("the reader did not wait for the chunk")
			}
			results <- err
		}
		go read()
		synctest.Wait()
		go func() {
			if err := d.RenameObject(from, to); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		if _, n, _, ok := d.Lookup(from, 0); !ok || n != len(b) {
			t.Error("the moving chunk is under neither key")
		}
		go read()
		close(opened)
		synctest.Wait()
		close(renamed)
		for range 2 {
			if err := <-results; !errors.Is(err, ErrMiss) {
				t.Errorf("old key: %v", err)
			}
		}
		synctest.Wait()
		if _, _, _, ok := d.Lookup(from, 0); ok {
			t.Error("the chunk is still under the old key")
		}
		expectChunk(t, d, to, 0, b)
		if after := d.Stats(); after != before {
			t.Errorf("the rename has changed the statistics from %+v to %+v", before, after)
		}
		if err := d.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
