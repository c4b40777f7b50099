package cachestore

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"glimpse/cachestore/chunk"
)

// gatedDisk stops one call of one operation until release is closed.
type gatedDisk struct {
	*fakeDisk
	operation string
	skip      atomic.Int32 // calls that pass before the one that stops
	armed     atomic.Bool
	release   chan struct{}
}

func (d *gatedDisk) pass(operation string) {
	if operation == d.operation && d.armed.Load() && d.skip.Add(-1) < 0 && d.armed.Swap(false) {
		<-d.release
	}
}

func (d *gatedDisk) Lookup(key chunk.Key, i int) (digest chunk.Digest, length int, zero, ok bool) {
	digest, length, zero, ok = d.fakeDisk.Lookup(key, i)
	if ok {
		d.pass("lookup")
	}
	return digest, length, zero, ok
}

func (d *gatedDisk) OpenChunk(ctx context.Context, key chunk.Key, i int) (diskChunk, error) {
	c, err := d.fakeDisk.OpenChunk(ctx, key, i)
	d.pass("open")
	return c, err
}

func (d *gatedDisk) WriteChunk(ctx context.Context, key chunk.Key, i int, data []byte, digest chunk.Digest) error {
	d.pass("write")
	return d.fakeDisk.WriteChunk(ctx, key, i, data, digest)
}

func (d *gatedDisk) MarkZero(key chunk.Key, i int) error {
	d.pass("mark zeros")
	return d.fakeDisk.MarkZero(key, i)
}

func (d *gatedDisk) RenameObject(from, to chunk.Key) error {
	d.pass("rename")
	return d.fakeDisk.RenameObject(from, to)
}

// replacedSource gives each stream the data that is present at its beginning.
type replacedSource struct{ now atomic.Pointer[origin] }

func (s *replacedSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	return s.now.Load().OpenRange(ctx, o, off, n)
}

// An object is dropped while one of its chunks is on the way into a tier. Readers that come after Drop must get the
// present data of the source.
func TestDroppedChunksStayDropped(t *testing.T) {
	old, zeros, present := randomImage(64*kib), make([]byte, 64*kib), randomImage(65 * kib)[:64*kib]
	for name, c := range map[string]struct {
		operation string // of the disk, during which Drop is called; "": while the source sends the chunk
		changes   bool   // the operation changes the disk, so that Drop must wait for it
		data      []byte
		before    func(*Store, *Level) // the chunk is on disk, and not in memory; nil: it is not cached
		during    func(*testing.T, *Store, *Level)
	}{
		"fetched":       {data: old, during: read},
		"written":       {operation: "write", changes: true, data: old, during: read},
		"zeros written": {operation: "mark zeros", changes: true, data: zeros, during: read},
		"copied to memory": {operation: "open", data: old, during: read, before: func(s *Store, _ *Level) {
			for range readsBeforeCopy {
				s.recordRead(chunkID{"p:test", 0})
			}
		}},
		"zeros from disk": {operation: "lookup", data: zeros, during: read, before: func(s *Store, _ *Level) { s.observed.removeObject("p:test") }},
		"renamed": {operation: "rename", changes: true, data: old, before: func(*Store, *Level) {}, during: func(_ *testing.T, s *Store, _ *Level) {
			s.Rename("p:test", chunk.Object{Key: "p:renamed", Size: 64 * kib})
		}},
		"zeros of an upload": {operation: "mark zeros", changes: true, during: func(t *testing.T, s *Store, _ *Level) {
			w := s.NewWriter("token", false)
			uploadAll(t, s, w, zeros)
			w.Publish(testObject(zeros))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &gatedDisk{fakeDisk: newFakeDisk(), operation: c.operation, release: make(chan struct{})}
				s := openStore(t, testConfig(8), d)
				source := &replacedSource{}
				source.now.Store(&origin{data: c.data, beforePiece: func(int64) { d.pass("") }})
				l := s.NewLevel("home", source)
				if c.before != nil {
					read(t, s, l)
					synctest.Wait()
					s.memory.remove(chunkID{"p:test", 0})
					c.before(s, l)
				}
				if c.operation == "lookup" { // the first one only selects the key
					d.skip.Store(1)
				}
				d.armed.Store(true)
				go c.during(t, s, l)
				synctest.Wait()
				if d.armed.Load() {
					t.Fatal("the chunk is not on the way")
				}
				object := testObject(present)
				if name == "renamed" {
					object.Key = "p:renamed"
				}
				dropped := make(chan struct{})
				go func() { defer close(dropped); s.Drop(object.Key) }()
				synctest.Wait()
				source.now.Store(&origin{data: present})
				select {
				case <-dropped:
					if c.changes {
						t.Error("the chunk is written after Drop")
					}
				default:
					if !c.changes {
						t.Error("Drop waits")
					}
				}
				if c.operation == "" { // the old fetch is still running
					expectRange(t, l, object, 0, -1, present)
				}
				close(d.release)
				synctest.Wait()
				expectRange(t, l, object, 0, -1, present)
			})
		})
	}
}

// read reads the chunk. A reader that has got a part of the old data before Drop may be cut.
func read(t *testing.T, _ *Store, l *Level) {
	t.Helper()
	o := testObject(make([]byte, 64*kib))
	if _, err := readRange(t.Context(), l, o, 0, -1); err != nil && !errors.Is(err, chunk.ErrCorrected) {
		t.Error(err)
	}
}
