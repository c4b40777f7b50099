package compression

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/proxy/reports/tally"

	"github.com/klauspost/compress/zstd"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// The shared encoder makes its channel at its first use. A channel from a synctest bubble works in no other bubble.
	sampleEncoder().EncodeAll([]byte{0}, nil)
	goleak.VerifyTestMain(m)
}

const chunkSize = 256 << 10

var (
	geometry = chunk.Geometry{ChunkSize: chunkSize, ChunksPerExtent: 4}
	codings  = []Coding{Zstd, Gzip}
)

// store is an image store with one image.
type store struct {
	data []byte
	sent atomic.Int64
	// before is called before the piece at off is sent; may be nil.
	before func(ctx context.Context, off int64) error
}

func (s *store) OpenRange(ctx context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	return &storeStream{s, ctx, off, off + n}, nil
}

type storeStream struct {
	*store
	ctx      context.Context
	off, end int64
}

func (s *storeStream) Next() (chunk.Piece, error) {
	if s.off == s.end {
		return chunk.Piece{}, io.EOF
	}
	if s.before != nil {
		if err := s.before(s.ctx, s.off); err != nil {
			return chunk.Piece{}, err
		}
	}
	n := min(s.end-s.off, chunkSize/4-s.off%(chunkSize/4))
	p := chunk.Piece{Index: geometry.ChunkIndex(s.off), Off: s.off, Len: n, Data: s.data[s.off:][:n]}
	s.off += n
	s.sent.Add(n)
	return p, nil
}

func (*storeStream) Close() error { return nil }

type cache struct {
	*cachestore.Store
	*cachestore.Level
}

// node is a Service over a real cache.
type node struct {
	*Service
	t      *testing.T
	store  *store
	cache  cache
	object chunk.Object
	stop   func()
	// rate is the speed of connections in bytes per second.
	rate float64
	// ownMeter replaces the rate.
	ownMeter Meter
	// running is the number of downloads that the Service sees. It begins so high that nothing happens in the background.
	running atomic.Int64
}

// No compressor is so slow or so fast as these connections.
const slowRate, fastRate = 10, 1e15

// meter describes a connection that has delivered another chunk at each call.
func (n *node) meter() Meter {
	if n.ownMeter != nil {
		return n.ownMeter
	}
	var sum Delivery
	return func() Delivery {
		sum = Delivery{Bytes: sum.Bytes + chunkSize, Busy: sum.Busy + time.Duration(chunkSize/n.rate*float64(time.Second))}
		return sum
	}
}

// newNode returns a node with its disk cache in dir, or with "" without one. With a patience of a day, no result
// depends on speed.
func newNode(t *testing.T, s *store, dir string, patience time.Duration) *node {
	t.Helper()
	return newNodeWithDisk(t, s, dir, 1<<30, patience)
}

func newNodeWithDisk(t *testing.T, s *store, dir string, diskSize int64, patience time.Duration) *node {
	t.Helper()
	c := cachestore.Config{Geometry: geometry, Memory: 64 * chunkSize, ReadAhead: 4, FetchStreams: 2}
	if dir != "" {
		c.Disk = disk.Config{Path: dir, Size: diskSize, HighMark: 1, LowMark: 1}
	}
	chunks, err := cachestore.Open(t.Context(), c)
	testkit.Must(t, err)
	n := &node{t: t, store: s, cache: cache{chunks, chunks.NewLevel("home", s)}, object: chunk.Object{Key: "p:1", Size: int64(len(s.data))}}
	n.rate = slowRate
	n.running.Store(1 << 20)
	n.Service, err = New(Config{
		Codings: []string{"zstd", "gzip"}, Cache: n.cache, Geometry: geometry, Patience: patience,
		Tally: tally.New(Reasons...), Downloads: func() int { return int(n.running.Load()) },
	})
	testkit.Must(t, err)
	n.stop = func() {
		n.Close()
		testkit.Must(t, chunks.Close(context.Background()))
	}
	t.Cleanup(n.stop)
	return n
}

const patient = 24 * time.Hour

// send writes a compressed range with the end of the chunked encoding, as the server does.
func (n *node) send(w io.Writer, coding Coding, off, length int64) error {
	plain, err := n.cache.Open(n.t.Context(), n.object, off, length)
	if err != nil {
		return err
	}
	b := n.NewBody(n.t.Context(), Client{Coding: coding, Meter: n.meter()}, n.object, off, length, plain)
	defer b.Close()
	_, err = b.WriteTo(w)
	_, _ = io.WriteString(w, "0\r\n")
	return err
}

// download checks a range, and returns it in its coding.
func (n *node) download(coding Coding, off, length int64) []byte {
	var wire bytes.Buffer
	sendErr := n.send(&wire, coding, off, length)
	stream, chunksErr := io.ReadAll(httputil.NewChunkedReader(&wire))
	got, err := decode(coding, stream)
	if err := errors.Join(sendErr, chunksErr, err); err != nil || !bytes.Equal(got, n.store.data[off:][:length]) {
		n.t.Errorf("%s, %d bytes from %d: got %d bytes, %v", coding, length, off, len(got), err)
	}
	return stream
}

func newDecoder(coding Coding, r io.Reader) (io.Reader, error) {
	if coding == Zstd {
		return zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	}
	z, err := gzip.NewReader(r)
	if err == nil {
		z.Multistream(false)
	}
	return z, err
}

func decode(coding Coding, stream []byte) ([]byte, error) {
	r, err := newDecoder(coding, bytes.NewReader(stream))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// text returns n bytes that shrink to less than a half.
func text(r *rand.Rand, n int) []byte {
	var b []byte
	for len(b) < n {
		b = fmt.Appendf(b, "line %d of the file\n", r.IntN(1000))
	}
	return b[:n]
}

// mixedDisk has three chunks of zeros, four that shrink, and one that doesn't.
func mixedDisk(t *testing.T) []byte {
	r := testkit.Rand(t)
	sparse := make([]byte, chunkSize)
	sparse[chunkSize/2] = 1
	return slices.Concat(text(r, 2*chunkSize), make([]byte, 3*chunkSize), testkit.Bytes(chunkSize), sparse, text(r, chunkSize/3))
}

func TestAllSizesAndRangesAreDecoded(t *testing.T) {
	data := mixedDisk(t)
	for _, size := range []int{1, chunkSize / plainShare, chunkSize/plainShare + 1, chunkSize, chunkSize + 1, 3*chunkSize + 9999, len(data)} {
		n := newNode(t, &store{data: data[:size]}, t.TempDir(), patient)
		for _, coding := range codings {
			n.download(coding, 0, int64(size))
		}
	}
	n, r := newNode(t, &store{data: data}, "", patient), testkit.Rand(t)
	for i := range 40 {
		off := r.Int64N(n.object.Size)
		if i%4 < 2 {
			off -= off % chunkSize
		}
		n.download(codings[i%2], off, 1+r.Int64N(n.object.Size-off))
	}
}

func TestEachChunkIsCompressedOnce(t *testing.T) {
	data := mixedDisk(t)
	size := int64(len(data))
	for _, dir := range []string{"", t.TempDir()} {
		s := &store{data: data}
		n := newNode(t, s, dir, patient)
		n.object.Key = "c:0"
		var clients sync.WaitGroup
		var wire atomic.Int64
		for range 20 {
			clients.Go(func() { wire.Add(int64(len(n.download(Zstd, 0, size)))) })
		}
		clients.Wait()
		n.cache.Rename(n.object.Key, chunk.Object{Key: "c:1", Size: size})
		n.object.Key = "c:1"
		testkit.WaitUntil(t, "the forms have the new key", func() bool {
			return !slices.ContainsFunc([]int{0, 1, 5, 6, 7}, func(i int) bool { return !n.cache.HasForm(n.object, i, zstdCodec.kind) })
		})
		wire.Add(int64(len(n.download(Zstd, 0, size))))
		got := n.Stats()
		if got.Compressed != size-3*chunkSize || s.sent.Load() != size || wire.Load() > 21*2*chunkSize {
			t.Errorf("of %d bytes, %d were compressed, %d read, and 21 clients got %d", size, got.Compressed, s.sent.Load(), wire.Load())
		}
		if saved := 21*size - wire.Load(); got.Saved < saved || got.Saved > saved+saved/100 {
			t.Errorf("%d bytes count as saved, want about %d", got.Saved, saved)
		}
		if dir == "" {
			continue
		}
		n.stop()
		n = newNode(t, s, dir, patient)
		n.object.Key = "c:1"
		if n.download(Zstd, 0, size); n.Stats().Compressed != 0 {
			t.Errorf("%d bytes were compressed again after a restart", n.Stats().Compressed)
		}
	}
}

func TestDownloadsShareTheirChecksum(t *testing.T) {
	n := newNode(t, &store{data: mixedDisk(t)}, "", patient)
	n.object.Key = "c:1"
	for _, coding := range codings {
		// The first client leaves early. The second one skips its chunks and adds the others, and the third one skips all.
		from, to := io.Pipe()
		var server sync.WaitGroup
		server.Go(func() { to.CloseWithError(n.send(to, coding, 0, n.object.Size)) })
		_, err := io.CopyN(io.Discard, from, chunkSize/2)
		from.Close()
		server.Wait()
		testkit.Must(t, err)
		if c, _ := n.checkpoints.Peek(checkpointID{n.object.Key, codecs[coding]}); c.pos == 0 || c.pos == n.object.Size {
			t.Errorf("%s: the first client has added %d bytes", coding, c.pos)
		}
		n.download(coding, 0, n.object.Size)
		n.download(coding, 0, n.object.Size)
		n.download(coding, 0, chunkSize)
	}
}

func TestZerosShrinkButNotWithoutLimit(t *testing.T) {
	data := make([]byte, 32*chunkSize)
	for i := 16 * chunkSize; i < len(data); i += chunkSize {
		data[i+5000] = 1
	}
	n := newNode(t, &store{data: data}, "", patient)
	for _, coding := range codings {
		n.download(coding, 0, n.object.Size) // has a probe
		if ratio := len(data) / len(n.download(coding, 0, n.object.Size)); ratio < 150 || ratio > plainShare {
			t.Errorf("%s: the ratio is %d", coding, ratio)
		}
	}
}

// The encoder could begin a frame with a repeat offset, which has another meaning after the blocks of another chunk.
func TestBlocksAreIndependent(t *testing.T) {
	r, data := testkit.Rand(t), []byte{}
	for _, period := range []int{1, 4, 8, 3, 1, 8, 4, 100} {
		c := text(r, chunkSize)
		for i := period; i < chunkSize/2; i++ {
			if r.IntN(50) > 0 {
				c[i] = c[i-period]
			}
		}
		data = append(data, c...)
	}
	newNode(t, &store{data: data}, "", patient).download(Zstd, 0, int64(len(data)))
}

func TestDataFlowsWhileChunkIsIncomplete(t *testing.T) {
	// The start of a chunk never waits for its form. The rest waits only until the patience ends.
	for patience, want := range map[time.Duration]int{patient: chunkSize / plainShare, time.Millisecond: chunkSize / 2} {
		resume := make(chan struct{})
		s := &store{data: mixedDisk(t), before: func(_ context.Context, off int64) error {
			if off >= chunkSize/2 {
				<-resume
			}
			return nil
		}}
		n := newNode(t, s, "", patience)
		from, to := io.Pipe()
		var server sync.WaitGroup
		server.Go(func() { to.CloseWithError(n.send(to, Zstd, 0, n.object.Size)) })
		limit := time.AfterFunc(time.Minute, func() { from.Close() })
		r, err := newDecoder(Zstd, httputil.NewChunkedReader(from))
		testkit.Must(t, err)
		got := make([]byte, want)
		_, firstErr := io.ReadFull(r, got)
		close(resume)
		rest, err := io.ReadAll(r)
		if err := errors.Join(firstErr, err); err != nil || !bytes.Equal(append(got, rest...), s.data) {
			t.Errorf("patience %v: %d more bytes, %v", patience, len(rest), err)
		}
		limit.Stop()
		from.Close()
		server.Wait()
	}
}

func TestFailedBodyHasNoEnd(t *testing.T) {
	s := &store{data: mixedDisk(t), before: func(_ context.Context, off int64) error {
		if off >= 7*chunkSize {
			return chunk.ErrChanged
		}
		return nil
	}}
	for _, coding := range codings {
		var wire bytes.Buffer
		n := newNode(t, s, "", patient)
		sendErr := n.send(&wire, coding, 0, n.object.Size)
		stream, _ := io.ReadAll(httputil.NewChunkedReader(&wire)) // as if a proxy had completed the response
		if _, err := decode(coding, stream); sendErr == nil || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: the server has the error %v, and the client %v", coding, sendErr, err)
		}
	}
}

// The checksum covers only the bytes that were sent, so the client would accept a stream with an end.
func TestBodyOfAnotherLengthHasNoEnd(t *testing.T) {
	n := newNode(t, &store{data: mixedDisk(t)}, "", patient)
	for _, coding := range codings {
		for _, length := range []int64{chunkSize, 2*chunkSize - 1, 2*chunkSize + 1} {
			plain, err := n.cache.Open(t.Context(), n.object, 0, length)
			testkit.Must(t, err)
			var wire bytes.Buffer
			b := n.NewBody(t.Context(), Client{Coding: coding, Meter: n.meter()}, n.object, 0, 2*chunkSize, plain)
			_, sendErr := b.WriteTo(&wire)
			b.Close()
			stream, _ := io.ReadAll(httputil.NewChunkedReader(&wire))
			if sendErr == nil {
				t.Errorf("%s, %d bytes: the server has no error", coding, length)
			}
			if _, err := decode(coding, stream); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%s, %d bytes: the client has the error %v", coding, length, err)
			}
		}
	}
}

func TestWrongFormFailsInClient(t *testing.T) {
	for _, coding := range codings {
		n := newNode(t, &store{data: mixedDisk(t)}, "", patient)
		n.download(coding, 0, n.object.Size)
		source, _ := n.cache.Digest(n.object, 1)
		zeros, err := n.zeros[codecs[coding]]()
		testkit.Must(t, err)
		testkit.Must(t, n.cache.AddForm(t.Context(), n.object, 1, codecs[coding].kind, source, zeros))
		var wire bytes.Buffer
		testkit.Must(t, n.send(&wire, coding, 0, n.object.Size))
		stream, _ := io.ReadAll(httputil.NewChunkedReader(&wire))
		if _, err := decode(coding, stream); !errors.Is(err, zstd.ErrCRCMismatch) && !errors.Is(err, gzip.ErrChecksum) {
			t.Errorf("%s: %v", coding, err)
		}
	}
}

func TestOnlyImagesThatShrinkAreCompressed(t *testing.T) {
	r := testkit.Rand(t)
	for name, c := range map[string]struct {
		data        []byte
		cached, raw bool
		want        bool
	}{
		"text":                        {text(r, 3*chunkSize), true, false, true},
		"a random raw disk":           {testkit.Bytes(8 * chunkSize), true, true, false},
		"zeros only at the start":     {append(make([]byte, chunkSize/4), testkit.Bytes(8*chunkSize)...), true, false, false},
		"zeros at the end":            {append(testkit.Bytes(6*chunkSize), make([]byte, 2*chunkSize)...), true, false, true},
		"a few bytes":                 {[]byte("abc"), true, true, false},
		"arriving text":               {text(r, 50*chunkSize), false, false, true},
		"arriving random data":        {testkit.Bytes(50 * chunkSize), false, false, false},
		"a raw disk of unknown parts": {append(testkit.Bytes(8*chunkSize), make([]byte, 42*chunkSize)...), false, true, true},
	} {
		n := newNode(t, &store{data: c.data}, "", patient)
		b, err := n.cache.Open(t.Context(), n.object, 0, n.object.Size)
		testkit.Must(t, err)
		if c.cached {
			_, err = b.WriteTo(io.Discard)
			testkit.Must(t, err)
		}
		if got := n.Shrinks(t.Context(), n.object, c.raw); got != c.want {
			t.Errorf("%s shrinks: %v", name, got)
		}
		b.Close()
	}
}

// withoutZeros is a cache whose manifest says that no chunk has only zeros.
type withoutZeros struct{ Cache }

func (withoutZeros) Digest(chunk.Object, int) (chunk.Digest, bool) { return chunk.Digest{1}, true }

func TestStartOfRawDiskDecidesWhileNothingElseArrives(t *testing.T) {
	for want, data := range map[bool][]byte{true: text(testkit.Rand(t), chunkSize), false: testkit.Bytes(chunkSize)} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, &store{data: data}, "", patient)
			n.Service.cache = withoutZeros{n.cache}
			n.store.before = func(ctx context.Context, off int64) error {
				if off > 0 {
					<-ctx.Done()
				}
				return ctx.Err()
			}
			b, err := n.cache.Open(t.Context(), n.object, 0, n.object.Size)
			testkit.Must(t, err)
			defer b.Close()
			if got := n.Shrinks(t.Context(), n.object, true); got != want {
				t.Errorf("shrinks: %v, want %v", got, want)
			}
		})
	}
}

func TestCodingFollowsOfferOfClient(t *testing.T) {
	s := Settings{Codings: []string{"zstd", "gzip"}, Decoders: []string{"curl"}}
	for offer, want := range map[string]Coding{
		"gzip, deflate": Gzip, "gzip, deflate, br, zstd": Zstd, "ZSTD": Zstd, "zstd;q=0, gzip": Gzip, "zstd; q=0.5, gzip;q=0.9": Gzip,
		"": "", "*": "", "identity": "", "zstd;q=0.1, identity": "", "zstd;q=x": "", "zstd;q=NaN": "", "x-zstd": "",
	} {
		if got := s.Choose(offer); got != want {
			t.Errorf("%q gives %q, want %q", offer, got, want)
		}
	}
}

func TestOnlyNamedProgramsWithSDKDecode(t *testing.T) {
	const script = "openstacksdk/4.2 keystoneauth1/5.0 python-requests/2.28 CPython/3.11"
	for _, c := range []struct {
		agent, named string
		want         bool
	}{
		{"python-glanceclient", "", true},
		{"", "", false},
		{"python-requests/2", "curl", false},
		{"curl/8.1", "curl", true},
		{script, "", false},
		{script, "python-requests", false},
		{"python-glanceclient " + script, "", false},
		{script + " python-glanceclient", "", false},
		{script, "openstacksdk", true},
		{"backup/1 " + script, "backup", true},
	} {
		if got := (Settings{Decoders: strings.Fields(c.named)}).Decodes(c.agent); got != c.want {
			t.Errorf("with the names %q, %q decodes: %v", c.named, c.agent, got)
		}
	}
}
