package disk

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"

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
	synctest.Test(t, func(t *testing.T) {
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

// The last chunks of an upload are written while the first ones move, and two uploads may have the same bytes. One
// change pauses before each of its calls in turn, and a rename runs meanwhile.
func TestConcurrentChangesKeepAliases(t *testing.T) {
	const first, second, to = "p:a", "p:b", "c:sha512:a"
	write := func(t *testing.T, d *Tier, key chunk.Key, index int) {
		t.Helper()
		b := chunkContent(to, index)
		if !d.Reserve(len(b)) || d.WriteChunk(t.Context(), key, index, b, blake3.Sum256(b)) != nil {
			t.Error("could not write the chunk")
		}
	}
	rename := func(t *testing.T, d *Tier, from chunk.Key) {
		t.Helper()
		if err := d.RenameObject(from, to); err != nil {
			t.Error(err)
		}
	}
	for name, change := range map[string]func(*testing.T, *Tier){
		"write":  func(t *testing.T, d *Tier) { t.Helper(); write(t, d, to, 1) },
		"rename": func(t *testing.T, d *Tier) { t.Helper(); rename(t, d, second) },
	} {
		t.Run(name, func(t *testing.T) {
			for pauseAt, paused := int64(1), true; paused; pauseAt++ {
				synctest.Test(t, func(t *testing.T) {
					fs := faultfs.New(memfs.New(0))
					d := openOnFS(t, fs, 10<<20)
					defer d.Close(t.Context())
					write(t, d, first, 0)
					write(t, d, second, 1)
					var calls atomic.Int64
					fs.SetRule(func(faultfs.Op, string) error {
						if calls.Add(1) == pauseAt {
							time.Sleep(time.Second)
						}
						return nil
					})
					var wg sync.WaitGroup
					wg.Go(func() { change(t, d) })
					synctest.Wait()
					paused = calls.Load() == pauseAt
					rename(t, d, first)
					wg.Wait()
					expectChunk(t, d, to, 0, chunkContent(to, 0))
					expectChunk(t, d, to, 1, chunkContent(to, 1))
				})
			}
		})
	}
}
