package cachestore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// uploadAll adds all chunks of data to an upload.
func uploadAll(t *testing.T, s *Store, w chunk.Writer, data []byte) {
	t.Helper()
	for i := 0; testGeometry.ChunkLen(i, int64(len(data))) > 0; i++ {
		b, err := w.AcquireBuffers(t.Context(), 1)
		testkit.Must(t, err)
		n := copy(b[0].Bytes(), data[testGeometry.ChunkOffset(i):])
		d := chunkDigest(b[0].Bytes()[:n])
		w.AddChunk(i, b[0], n, d, d == chunk.Digest{})
	}
}

// Before Publish the upload is not readable. Afterwards a read doesn't need the origin.
func TestUploadIsReadableAfterPublish(t *testing.T) {
	for name, d := range map[string]diskTier{"memory": nil, "disk": newFakeDisk()} {
		t.Run(name, func(t *testing.T) {
			data := randomImage(6*64*kib + 9)
			clear(data[64*kib : 128*kib])
			s := openStore(t, testConfig(16), d)
			o := &origin{data: data}
			l := s.NewLevel("home", o)
			w := s.NewWriter("token", false)
			uploadAll(t, s, w, data)
			if ok, _ := s.Peek(t.Context(), testObject(data), 0, func([]byte) error { return nil }); ok {
				t.Fatal("the upload is readable before Publish")
			}
			w.Publish(testObject(data))
			w.Cancel() // has no effect after Publish
			expectRange(t, l, testObject(data), 0, -1, data)
			if n, _ := o.stats(); n != 0 {
				t.Fatalf("the origin sent %d bytes", n)
			}
			for _, digests := range s.Digests("p:test", 7) {
				for i := range 7 {
					if dg, _, known := digests.Digest(i); !known || dg != chunkDigest(data[i*64*kib:min(len(data), (i+1)*64*kib)]) {
						t.Fatalf("wrong digest of chunk %d", i)
					}
				}
			}
		})
	}
}

func TestCancelledUploadFreesItsChunks(t *testing.T) {
	d := newFakeDisk()
	data := randomImage(5 * 64 * kib)
	s := openStore(t, testConfig(16), d)
	w := s.NewWriter("token", false)
	uploadAll(t, s, w, data)
	w.Cancel()
	w.Publish(testObject(data))
	testkit.WaitUntil(t, "all buffers are free", func() bool { return s.Stats().BuffersInUse == 0 && d.count() == 0 })
}

// An upload that is larger than the memory continues while no write to disk succeeds.
func TestUploadDoesNotWaitForDisk(t *testing.T) {
	d := newFakeDisk()
	d.blockWrites = make(chan struct{})
	data := randomImage(40 * 64 * kib)
	s := openStore(t, testConfig(8), d)
	w := s.NewWriter("token", false)
	uploadAll(t, s, w, data)
	close(d.blockWrites)
	w.Publish(testObject(data))
	expectRange(t, s.NewLevel("home", &origin{data: data}), testObject(data), 0, -1, data)
}
