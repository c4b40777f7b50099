package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// lyingOrigin sends its pieces slowly. The piece at the offset at is wrong as long as lies remain.
func lyingOrigin(data []byte, at int64, lies *atomic.Int32) *origin {
	return &origin{
		data: data, beforePiece: func(int64) { time.Sleep(time.Second) },
		changePiece: func(p chunk.Piece) chunk.Piece {
			if p.Off == at && lies.Add(-1) >= 0 {
				p.Data[0] ^= 1
			}
			return p
		},
	}
}

func evictAll(s *Store) {
	for _, id := range s.memory.chunksOf("p:test") {
		s.memory.remove(id)
	}
}

func TestClientGetsChunkOnlyAfterItsCheck(t *testing.T) {
	data := randomImage(3 * 64 * kib)
	for name, open := range map[string]func(*testing.T, *origin) *Level{
		"manifest": func(t *testing.T, o *origin) *Level { return openStoreWithManifest(t, data).NewLevel("home", o) },
		"earlier fetch": func(t *testing.T, o *origin) *Level {
			s := openStore(t, testConfig(8), nil)
			expectRange(t, s.NewLevel("home", &origin{data: data}), testObject(data), 0, -1, data)
			evictAll(s)
			return s.NewLevel("home", o)
		},
		"digest of the owner": func(t *testing.T, o *origin) *Level {
			change := o.changePiece
			o.changePiece = func(p chunk.Piece) chunk.Piece {
				if (p.Off+p.Len)%(64*kib) == 0 {
					p.Digest = chunkDigest(data[p.Index*64*kib:][:64*kib])
				}
				return change(p)
			}
			return openStore(t, testConfig(8), nil).NewLevel("client", o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var lies atomic.Int32
				lies.Store(1)
				expectRange(t, open(t, lyingOrigin(data, 64*kib, &lies)), testObject(data), 0, -1, data)
				lies.Store(1000)
				got, err := readRange(t.Context(), open(t, lyingOrigin(data, 64*kib, &lies)), testObject(data), 0, -1)
				if !errors.Is(err, chunk.ErrCorrupt) || !bytes.Equal(got, data[:64*kib]) {
					t.Errorf("without a sound copy: %d bytes, %v", len(got), err)
				}
				time.Sleep(time.Minute) // the origin ends its last piece
			})
		})
	}
}

// The client has the checked start of a chunk when the cache loses the chunk. The next answer has a wrong start.
func TestWrongBytesOfSecondFetchCutNoClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lies atomic.Int32
		data := randomImage(64 * kib)
		s := openStoreWithManifest(t, data)
		b, err := s.NewLevel("home", lyingOrigin(data, 0, &lies)).Open(t.Context(), testObject(data), 0, -1)
		testkit.Must(t, err)
		defer b.Close()
		_, err = io.ReadFull(b, make([]byte, 32*kib))
		testkit.Must(t, err)
		evictAll(s)
		lies.Store(1)
		if rest, err := io.ReadAll(b); err != nil || !bytes.Equal(rest, data[32*kib:]) || lies.Load() > 0 {
			t.Errorf("%d bytes, %v", len(rest), err)
		}
	})
}

func TestWrongChunkNeedsNoSecondBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lies atomic.Int32
		lies.Store(1)
		data := randomImage(64 * kib)
		s := openStoreWithManifest(t, data)
		for range s.pool.size() - 1 {
			defer s.pool.release(s.pool.tryAcquire(bufferRequest{class: classHome, count: 1}))
		}
		expectRange(t, s.NewLevel("home", lyingOrigin(data, 0, &lies)), testObject(data), 0, -1, data)
	})
}

func TestSourceWorksWhileClientReadsCheckedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data, c := randomImage(2*64*kib), testConfig(16)
		c.Manifests, c.ReadAhead, c.FetchStreams = manifest(data), 1, 1
		s := openStore(t, c, nil)
		b, err := s.NewLevel("home", lyingOrigin(data, 0, new(atomic.Int32))).Open(t.Context(), testObject(data), 0, -1)
		testkit.Must(t, err)
		defer b.Close()
		_, err = b.Read(make([]byte, 1))
		testkit.Must(t, err)
		time.Sleep(time.Minute)
		if !s.IsResident(testObject(data), 1) {
			t.Error("the next chunk waits for the client")
		}
	})
}

// pauseMeter finds the longest time without a write.
type pauseMeter struct {
	last    time.Time
	longest time.Duration
}

func (m *pauseMeter) Write(p []byte) (int, error) {
	m.last, m.longest = time.Now(), max(m.longest, time.Since(m.last))
	return len(p), nil
}

// The link needs as long for a chunk as 5 Mbit/s for 4 MiB. The streams of the default settings share it.
func TestSlowLinkMakesClientWaitForOneChunkOfEachStream(t *testing.T) {
	const chunks, streams, chunkTime = 24, 4, 6710 * time.Millisecond
	for name, c := range map[string]struct {
		mark    func(context.Context) context.Context
		longest time.Duration
	}{
		"client":      {func(ctx context.Context) context.Context { return ctx }, streams * chunkTime},
		"early bytes": {chunk.WithEarlyBytes, chunkTime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				data, config, link := randomImage(chunks*64*kib), testConfig(64), make(chan struct{}, 1)
				config.Manifests, config.ReadAhead, config.FetchStreams = manifest(data), 8, streams
				from := &origin{data: data, changePiece: func(p chunk.Piece) chunk.Piece {
					link <- struct{}{}
					time.Sleep(chunkTime * time.Duration(p.Len) / (64 * kib))
					<-link
					return p
				}}
				l, began := openStore(t, config, nil).NewLevel("home", from), time.Now()
				b, err := l.Open(c.mark(t.Context()), testObject(data), 0, -1)
				testkit.Must(t, err)
				defer b.Close()
				client := &pauseMeter{last: began}
				_, err = b.WriteTo(client)
				testkit.Must(t, err)
				if took := time.Since(began); client.longest > c.longest || took > chunks*chunkTime {
					t.Errorf("the download took %s, with a pause of %s", took, client.longest)
				}
			})
		})
	}
}
