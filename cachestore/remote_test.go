package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"

	"glimpse/cachestore/chunk"
)

// recordingSource records the requested ranges.
type recordingSource struct {
	origin

	mu       sync.Mutex
	requests [][2]int64
}

func (r *recordingSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	r.mu.Lock()
	r.requests = append(r.requests, [2]int64{off, n})
	r.mu.Unlock()
	return r.origin.OpenRange(ctx, o, off, n)
}

// readStream reads a stream to its end, and checks that the pieces follow each other.
func readStream(st chunk.Stream, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer st.Close()
	var data []byte
	for next := int64(-1); ; {
		p, err := st.Next()
		if errors.Is(err, io.EOF) {
			return data, nil
		}
		if err != nil {
			return data, err
		}
		if next >= 0 && p.Off != next || p.Index != testGeometry.ChunkIndex(p.Off) || !p.Zero && int64(len(p.Data)) != p.Len {
			return data, errors.New("a piece has a wrong position or length")
		}
		next = p.Off + p.Len
		if p.Zero {
			data = append(data, make([]byte, p.Len)...)
		} else {
			data = append(data, p.Data...)
		}
	}
}

// The image has three extents. This node owns the one with an odd number.
func TestEachExtentIsFetchedFromItsOwner(t *testing.T) {
	data := randomImage(9*int(testGeometry.ChunkSize) + 100)
	o := testObject(data)
	home, remote := &recordingSource{data: data}, &recordingSource{data: data}
	d := newFakeDisk()
	s := openStore(t, testConfig(32), d)
	inner := s.NewLevel("home", home)
	odd := func(_ chunk.Object, extent int) bool { return extent%2 == 1 }
	l := s.NewLevelWithRemote("client", inner, Remote{Source: remote, Owns: odd, KeepOnDisk: odd})
	expectRange(t, l, o, 0, -1, data)

	fromHome, _ := home.stats()
	fromRemote, _ := remote.stats()
	if want := 4 * testGeometry.ChunkSize; fromHome != want || fromRemote != o.Size-want {
		t.Errorf("the home level sent %d bytes and the remote source %d, of %d", fromHome, fromRemote, o.Size)
	}
	for _, r := range append(home.requests, remote.requests...) {
		if first, last := testGeometry.ExtentOf(testGeometry.ChunkIndex(r[0])), testGeometry.ExtentOf(testGeometry.ChunkIndex(r[0]+r[1]-1)); first != last {
			t.Errorf("a request for %d bytes at offset %d crosses the border of an extent", r[1], r[0])
		}
	}
	expectRange(t, l, o, 0, -1, data)
	if again, _ := home.stats(); again != fromHome {
		t.Errorf("the home level sent %d bytes again", again-fromHome)
	}
	closeStore(t, s) // waits until all chunks are on disk
	for i := range testGeometry.ChunkCount(o.Size) {
		if _, _, _, ok := d.Lookup(o.Key, i); ok != odd(o, testGeometry.ExtentOf(i)) {
			t.Errorf("chunk %d on disk: %v", i, ok)
		}
	}
}

func always(int) bool { return true }

func TestOpenResidentStartsNoFetch(t *testing.T) {
	data := randomImage(3 * int(testGeometry.ChunkSize))
	o := testObject(data)
	from := &recordingSource{data: data}
	s := openStore(t, Config{Geometry: testGeometry, Memory: 16 * testGeometry.ChunkSize}, newFakeDisk())
	l := s.NewLevel("home", from)
	if _, err := l.OpenResident(t.Context(), o, 0, -1, always); !errors.Is(err, chunk.ErrNotResident) {
		t.Fatalf("empty store: %v", err)
	}
	expectRange(t, l, o, 0, 1, data[:1]) // the first chunk
	got, err := readStream(l.OpenResident(t.Context(), o, 0, -1, always))
	if !errors.Is(err, chunk.ErrNotResident) || !bytes.Equal(got, data[:testGeometry.ChunkSize]) {
		t.Errorf("%d bytes and %v, want the first chunk and then an error", len(got), err)
	}
	if _, opens := from.stats(); opens != 1 {
		t.Errorf("the origin was opened %d times", opens)
	}

	// A running fetch is joined if the caller allows it.
	started, proceed := make(chan struct{}), make(chan struct{})
	var once sync.Once
	from.origin.mu.Lock()
	from.beforePiece = func(int64) { once.Do(func() { close(started) }); <-proceed }
	from.origin.mu.Unlock()
	whole := make(chan error, 1)
	go func() {
		_, err := readRange(context.Background(), l, o, testGeometry.ChunkSize, 10)
		whole <- err
	}()
	<-started
	if _, err := l.OpenResident(t.Context(), o, testGeometry.ChunkSize, testGeometry.ChunkSize, func(int) bool { return false }); !errors.Is(err, chunk.ErrNotResident) {
		t.Errorf("running fetch that must not be joined: %v", err)
	}
	st, err := l.OpenResident(t.Context(), o, testGeometry.ChunkSize, testGeometry.ChunkSize, always)
	close(proceed)
	if got, err := readStream(st, err); err != nil || !bytes.Equal(got, data[testGeometry.ChunkSize:2*testGeometry.ChunkSize]) {
		t.Errorf("running fetch: %d bytes, %v", len(got), err)
	}
	if err := <-whole; err != nil {
		t.Error(err)
	}
	if _, opens := from.stats(); opens != 2 {
		t.Errorf("the origin was opened %d times", opens)
	}
	if st := s.Stats(); st.SentMemory+st.SentDisk+st.SentOrigin > 12 {
		t.Errorf("bytes for other nodes were counted as sent to clients: %+v", st)
	}
}
