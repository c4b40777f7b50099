package cachestore

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

func diskConfig(dir string, once bool) Config {
	c := testConfig(4)
	c.VerifyOnce = once
	c.Disk = disk.Config{Path: dir, Size: 64 << 20}
	return c
}

func openStoreOnDisk(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(t.Context(), c)
	testkit.Must(t, err)
	t.Cleanup(func() { closeStore(t, s) })
	return s
}

// fillDisk reads the image of an origin with a store that stops when all chunks are on disk.
func fillDisk(t *testing.T, c Config, o *origin) {
	t.Helper()
	s := openStoreOnDisk(t, c)
	expectRange(t, s.NewLevel("home", o), testObject(o.data), 0, -1, o.data)
	testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))
	closeStore(t, s)
}

// After a restart the store finds all chunks on disk, including zero chunks and renamed objects.
func TestChunksOnDiskSurviveRestart(t *testing.T) {
	for _, once := range []bool{false, true} {
		t.Run(fmt.Sprintf("verify once %v", once), func(t *testing.T) {
			dir := t.TempDir()
			data := randomImage(12*64*kib + 99)
			clear(data[64*kib : 3*64*kib])
			o := &origin{data: data}
			s := openStoreOnDisk(t, diskConfig(dir, once))
			expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data)
			to := testObject(data)
			to.Key = "c:sha512:abc:1"
			s.Rename("p:test", to)
			closeStore(t, s)
			s = openStoreOnDisk(t, diskConfig(dir, once))
			l := s.NewLevel("client", s.NewLevel("home", o))
			for range 5 {
				expectRange(t, l, to, 0, -1, data)
			}
			expectRange(t, l, to, 70*kib, 300*kib, data[70*kib:370*kib])
			if n, _ := o.stats(); n != int64(len(data)) {
				t.Fatalf("the origin sent %d bytes, want %d", n, len(data))
			}
			if st := s.Stats(); st.SentDisk == 0 || st.DiskBytes == 0 {
				t.Fatalf("unexpected statistics: %+v", st)
			}
		})
	}
}

// Another node verifies a chunk with the digest that comes with it, also if there is no manifest.
func TestPiecesHaveDigestsAfterRestart(t *testing.T) {
	dir := t.TempDir()
	data := randomImage(3 * 64 * kib)
	o := &origin{data: data}
	fillDisk(t, diskConfig(dir, false), o)
	s := openStoreOnDisk(t, diskConfig(dir, false))
	l := s.NewLevel("home", o)
	for i := range readsBeforeCopy + 1 { // first from disk, then from a copy in memory
		st, err := l.OpenRange(t.Context(), testObject(data), 0, 64*kib)
		testkit.Must(t, err)
		if p, err := st.Next(); err != nil || p.Digest != chunkDigest(data[:64*kib]) {
			t.Errorf("read %d: digest %x, %v", i, p.Digest, err)
		}
		st.Close()
	}
	if s.Stats().MemoryBytes == 0 {
		t.Error("the chunk was not copied to memory")
	}
}

func TestFlippedBitIsDetectedAfterCrash(t *testing.T) {
	for _, once := range []bool{false, true} {
		t.Run(fmt.Sprintf("verify once %v", once), func(t *testing.T) {
			dir := t.TempDir()
			data := randomImage(8 * 64 * kib)
			o := &origin{data: data}
			fillDisk(t, diskConfig(dir, once), o)
			simulateCrash(t, dir)
			s := openStoreOnDisk(t, diskConfig(dir, once))
			l := s.NewLevel("home", o)
			expectRange(t, l, testObject(data), 0, -1, data)
			if n := s.Stats().VerifyFailures["disk"]; n != 1 {
				t.Fatalf("%d corrupt chunks were counted, want 1", n)
			}
			if n, _ := o.stats(); n != int64(len(data))+64*kib {
				t.Fatalf("the origin sent %d bytes", n)
			}
		})
	}
}

// simulateCrash removes the marker of a clean stop, and flips a bit in a chunk.
func simulateCrash(t *testing.T, dir string) {
	t.Helper()
	for _, name := range []string{"lock", "clean"} {
		testkit.Must(t, os.Remove(filepath.Join(dir, name)))
	}
	flipBit(t, dir)
}

// flipBit changes the data of one chunk on disk.
func flipBit(t *testing.T, dir string) {
	t.Helper()
	var chunkFile string
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Size() > 64*kib {
			chunkFile = p
		}
		return err
	})
	if err != nil || chunkFile == "" {
		t.Fatal("there is no chunk on disk", err)
	}
	b, err := os.ReadFile(chunkFile)
	testkit.Must(t, err)
	b[1000] ^= 1
	testkit.Must(t, os.WriteFile(chunkFile, b, 0o600))
}

func TestPublishedUploadIsReadFromDisk(t *testing.T) {
	dir := t.TempDir()
	data := randomImage(20 * 64 * kib)
	s := openStoreOnDisk(t, diskConfig(dir, false))
	w := s.NewWriter("token", false)
	for i := range 20 {
		b, err := w.AcquireBuffers(t.Context(), 1)
		testkit.Must(t, err)
		copy(b[0].Bytes(), data[i*64*kib:])
		w.AddChunk(i, b[0], 64*kib, chunkDigest(b[0].Bytes()), false)
		testkit.WaitUntil(t, "the chunk is written", nothingDirty(s))
	}
	w.Publish(testObject(data))
	o := &origin{data: data}
	expectRange(t, s.NewLevel("home", o), testObject(data), 0, -1, data)
	if n, _ := o.stats(); n != 0 {
		t.Fatalf("the origin sent %d bytes", n)
	}
	// The test asks the disk tier: Peek could copy the chunk to memory under the old key.
	testkit.WaitUntil(t, "the chunk has left the upload key", func() bool {
		_, _, _, ok := s.disk.tier.Lookup(chunk.UploadKey("token"), 3)
		return !ok
	})
}

// The bytes that the client has were checked, so the download needs no second look at them.
func TestDownloadContinuesWhenCacheFileIsDamagedInsideChunk(t *testing.T) {
	for name, size := range map[string]int{"emptied": 0, "overwritten": 2 * mib} {
		t.Run(name, func(t *testing.T) {
			c := Config{Geometry: labGeometry, Memory: 16 * mib, Disk: disk.Config{Path: t.TempDir(), Size: 64 * mib}}
			l, client := &diskLab{t: t, Store: openStoreOnDisk(t, c)}, &labClient{}
			l.level = l.NewLevel("home", l)
			l.download("p:a", 1)
			closeStore(t, l.Store)
			l.Store = openStoreOnDisk(t, c)
			body, err := l.NewLevel("home", l).Open(t.Context(), labObject("p:a", 1), 0, -1)
			testkit.Must(t, err)
			defer body.Close()
			_, err = io.CopyN(client, body, 100*kib)
			testkit.Must(t, err)

			files, err := filepath.Glob(c.Disk.Path + "/*/*/*")
			testkit.Must(t, err)
			for _, file := range files {
				testkit.Must(t, os.WriteFile(file, make([]byte, size), 0o600))
			}
			_, err = body.WriteTo(client)
			testkit.Must(t, err)
			if client.got != mib || l.fetched.Load() != 2 {
				t.Errorf("the client has %d bytes, after %d fetches", client.got, l.fetched.Load())
			}
		})
	}
}
