package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// VerifyCopies reads the data even if the disk tier has verified the chunk before.
func TestVerifyResidentRemovesOnlyCorruptCopies(t *testing.T) {
	data := randomImage(4 * 64 * kib)
	for name, c := range map[string]struct {
		manifest bool
		memory   bool // the copy in memory is corrupt
		disk     bool // the copy on disk is corrupt
	}{
		"no copy": {}, "the copy in memory": {memory: true}, "the copy on disk": {disk: true}, "both copies": {memory: true, disk: true}, "both copies, with a manifest": {manifest: true, memory: true, disk: true},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, d := testConfig(16), newFakeDisk()
			if c.manifest {
				cfg.Manifests = manifest(data)
			}
			from := &origin{data: data}
			s := openStore(t, cfg, d)
			l := s.NewLevel("home", from)
			expectRange(t, l, testObject(data), 0, -1, data)
			testkit.WaitUntil(t, "all chunks are on disk", onDisk(s, d, 4))
			k := chunkID{"p:test", 2}
			if e := s.memory.pin(k); e != nil {
				if c.memory {
					e.data()[77] ^= 1
				}
				s.memory.unpin(e)
			}
			d.mu.Lock()
			d.chunks[k].verified = true
			if c.disk {
				d.chunks[k].data[77] ^= 1
			}
			d.mu.Unlock()
			removed, want := 0, 0
			for i := range 5 { // the last one does not exist
				removed += verifyCopies(t, s, testObject(data), i)
			}
			for _, corrupt := range []bool{c.memory, c.disk} {
				if corrupt {
					want++
				}
			}
			if removed != want {
				t.Errorf("%d copies were removed, want %d", removed, want)
			}
			if s.memory.contains(k) == c.memory {
				t.Errorf("the chunk is in memory: %v", s.memory.contains(k))
			}
			if _, _, _, ok := d.Lookup(k.key, k.index); ok == c.disk {
				t.Errorf("the chunk is on disk: %v", ok)
			}
			if n := len(s.memory.chunksOf("p:test")); n < 3 || d.count() < 3 {
				t.Errorf("%d chunks are in memory and %d on disk, want the 3 others", n, d.count())
			}
			expectRange(t, l, testObject(data), 0, -1, data)
			again := int64(0)
			if c.memory && c.disk {
				again = testGeometry.ChunkSize
			}
			if n, _ := from.stats(); n != int64(len(data))+again {
				t.Errorf("the origin sent %d more bytes", n-int64(len(data)))
			}
		})
	}
}

// In the middle of a chunk the source reports that it has sent wrong bytes and now has the
// correct chunk. A response continues if it has sent none of the wrong bytes.
func TestReaderContinuesWhenSourceCorrectsChunk(t *testing.T) {
	for name, took := range map[string]int{"before": 16 * kib, "after": 48 * kib} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				data := randomImage(3 * 64 * kib)
				var corrected atomic.Bool
				half, o := make(chan struct{}), &origin{data: data}
				o.changePiece = func(p chunk.Piece) chunk.Piece {
					if p.Off == 64*kib+32*kib && !corrected.Load() {
						p.Data[0] ^= 1
					}
					return p
				}
				o.failAt = func(off int64) error {
					if off == 64*kib+48*kib && !corrected.Load() {
						<-half
						corrected.Store(true)
						return chunk.ErrCorrected
					}
					return nil
				}
				cfg := testConfig(16)
				cfg.Manifests = manifest(data)
				s := openStore(t, cfg, nil)
				l := s.NewLevel("client", o)
				b, err := l.Open(chunk.WithEarlyBytes(t.Context()), testObject(data), 64*kib, -1)
				testkit.Must(t, err)
				defer b.Close()
				got := make([]byte, took)
				if _, err := io.ReadFull(b, got); err != nil {
					t.Fatal(err)
				}
				close(half)
				testkit.WaitUntil(t, "the correct chunk is cached", func() bool { return s.memory.contains(chunkID{"p:test", 1}) })
				rest, err := io.ReadAll(b)
				if took > 32*kib {
					if !errors.Is(err, chunk.ErrCorrupt) || len(rest) > 0 {
						t.Errorf("the client has wrong bytes, and got %d more: %v", len(rest), err)
					}
				} else if err != nil || !bytes.Equal(append(got, rest...), data[64*kib:]) {
					t.Errorf("read %d more bytes: %v", len(rest), err)
				}
				if n := s.Stats().VerifyFailures["peer"]; n != 0 {
					t.Errorf("%d failures were counted, but the source has counted this one", n)
				}
				expectRange(t, l, testObject(data), 0, -1, data)
				if n, _ := o.stats(); n > int64(len(data))+48*kib {
					t.Errorf("the source sent %d bytes of %d", n, len(data))
				}
			})
		})
	}
}

// sendingSource is a source that names the sending node. It records the bad nodes that it is
// told about.
type sendingSource struct {
	origin
	sender chunk.Sender
	bad    []string
}

func (s *sendingSource) ForRetry(bad []string) chunk.Source { s.bad = append(s.bad, bad...); return s }

func (s *sendingSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	st, err := s.origin.OpenRange(ctx, o, off, n)
	return sendingStream{st, s.sender}, err
}

type sendingStream struct {
	chunk.Stream
	sender chunk.Sender
}

func (b sendingStream) LastSender() chunk.Sender { return b.sender }

// The log has the sender of each wrong chunk, but none of its data. The source gets the sender
// as a bad node.
func TestLogNamesSenderOfWrongChunk(t *testing.T) {
	data := bytes.Repeat([]byte("content!"), 8*kib)
	var mu sync.Mutex
	var log strings.Builder
	cfg := testConfig(8)
	cfg.Manifests = manifest(data)
	cfg.Log = slog.New(slog.NewTextHandler(syncWriter{&mu, &log}, nil))
	src := &sendingSource{data: data, changePiece: func(p chunk.Piece) chunk.Piece { p.Data[0] ^= 1; return p }, sender: chunk.Sender{ID: "4711", Name: "rack-7"}}
	s := openStore(t, cfg, nil)
	o := testObject(data)
	o.Ref = "image-7/12"
	if _, err := readRange(t.Context(), s.NewLevel("client", src), o, 0, -1); !errors.Is(err, chunk.ErrCorrupt) {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for line := range strings.Lines(log.String()) {
		if !strings.Contains(line, "wrong digest") || !strings.Contains(line, "4711") || !strings.Contains(line, "rack-7") || !strings.Contains(line, "image=image-7 ") || strings.Contains(line, "content") {
			t.Errorf("unexpected log line: %s", line)
		}
	}
	if n := strings.Count(log.String(), "\n"); n != 1+maxRefetches || len(src.bad) != 1+maxRefetches || src.bad[0] != "4711" {
		t.Errorf("%d log lines, and the source got the bad nodes %v", n, src.bad)
	}
}

func TestLogNamesOriginOfWrongChunk(t *testing.T) {
	data := bytes.Repeat([]byte("content!"), 8*kib)
	var mu sync.Mutex
	var log strings.Builder
	cfg := testConfig(8)
	cfg.Manifests = manifest(data)
	cfg.Log = slog.New(slog.NewTextHandler(syncWriter{&mu, &log}, nil))
	src := &origin{data: data, changePiece: func(p chunk.Piece) chunk.Piece { p.Data[0] ^= 1; return p }}
	if _, err := readRange(t.Context(), openStore(t, cfg, nil).NewLevel("home", src), testObject(data), 0, -1); !errors.Is(err, chunk.ErrCorrupt) {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if !strings.Contains(log.String(), "from=origin\n") {
		t.Errorf("unexpected log: %s", log.String())
	}
}

type syncWriter struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l syncWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

// A node restores the chunks of its own extents, and those that its clients read often.
func TestOnlyKeptChunksAreRestored(t *testing.T) {
	data := randomImage(8 * 64 * kib)
	own, owner := &origin{data: data}, &origin{data: data}
	d := newFakeDisk()
	s := openStore(t, testConfig(16), d)
	popular := true
	home := s.NewLevel("home", own)
	client := s.NewLevelWithRemote("client", home, Remote{
		Source: owner, Owns: func(_ chunk.Object, extent int) bool { return extent == 0 }, KeepOnDisk: func(chunk.Object, int) bool { return popular },
	})
	o, last := testObject(data), testGeometry.ChunkCount(int64(len(data)))-1
	damage := func(index int) {
		t.Helper()
		s.memory.remove(chunkID{o.Key, index})
		d.mu.Lock()
		d.chunks[chunkID{o.Key, index}].data[77] ^= 1
		d.mu.Unlock()
		if n := verifyCopies(t, s, o, index); n != 1 || s.IsResident(o, index) {
			t.Fatalf("%d copies of chunk %d were removed", n, index)
		}
	}
	expectRange(t, client, o, 0, -1, data)
	for _, c := range []struct {
		index             int
		popular, restored bool
		from              *origin
	}{{0, false, true, own}, {last, true, true, owner}, {last, false, false, owner}} {
		popular = c.popular
		testkit.WaitUntil(t, "all chunks are on disk", onDisk(s, d, last+1))
		damage(c.index)
		before, _ := c.from.stats()
		restored, err := client.Restore(t.Context(), o, c.index)
		if err != nil || restored != c.restored || s.IsResident(o, c.index) != c.restored {
			t.Errorf("%+v: %v, %v", c, restored, err)
		}
		sent, _ := c.from.stats()
		if want := testGeometry.ChunkLen(c.index, o.Size); c.restored && sent-before != want || !c.restored && sent > before {
			t.Errorf("%+v: the source sent %d bytes, not %d", c, sent-before, want)
		}
	}
	expectRange(t, client, o, 0, -1, data)
}
