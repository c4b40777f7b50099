package compression

import (
	"context"
	"math"
	"sync"
	"time"

	"glimpse/cachestore/chunk"

	"github.com/klauspost/compress/zstd"
)

const (
	sampleCount = 32
	sampleBytes = 16 << 10
	// minSavings is the part of an image that compression must save. Less is not worth a response without a length.
	minSavings = 0.1
	// guessLife is the time for which a verdict counts if some samples were missing.
	guessLife = time.Second
)

type verdict struct {
	shrinks bool
	expires time.Time // zero: never
}

// sampleEncoder needs no Close, because it only has calls of EncodeAll.
var sampleEncoder = sync.OnceValue(func() *zstd.Encoder {
	// NewWriter fails only for invalid options.
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(2), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(sampleBytes))
	return e
})

// Shrinks estimates whether compression makes an object smaller, from samples of the data that the cache has or is
// fetching. Call it after the object was opened. rawDisk says that unknown data is probably zeros.
func (s *Service) Shrinks(ctx context.Context, o chunk.Object, rawDisk bool) bool {
	if v, ok := s.verdicts.Get(o.Key); ok && (v.expires.IsZero() || time.Now().Before(v.expires)) {
		return v.shrinks
	}
	brief, cancel := context.WithTimeout(ctx, s.patience/50)
	defer cancel()
	e := estimate{service: s, object: o, rawDisk: rawDisk, buf: make([]byte, sampleBytes)}
	e.sample(ctx, brief, o.Size)
	if e.samples == 0 { // only the first chunk is on its way
		e.sample(ctx, brief, min(o.Size, s.geometry.ChunkSize))
	}
	if e.samples == 0 && rawDisk { // only the first bytes have arrived; in a real disk, most of them are zeros
		brief, cancel := context.WithTimeout(ctx, s.patience/50)
		defer cancel()
		e.add(brief, 0)
	}
	v := verdict{shrinks: e.samples == 0 && rawDisk || e.samples > 0 && e.savings >= minSavings*float64(e.samples)}
	if e.guessed {
		v.expires = time.Now().Add(guessLife)
	}
	if ctx.Err() == nil {
		s.verdicts.Add(o.Key, v)
	}
	return v.shrinks
}

// estimate collects the samples of an object.
type estimate struct {
	service *Service
	object  chunk.Object
	rawDisk bool
	buf     []byte

	samples int
	savings float64 // the sum of the parts that the samples save
	guessed bool    // a sample was missing
}

// sample takes samples of the first n bytes. It waits for running fetches until brief ends, unless the cached data
// already shows that the object shrinks.
func (e *estimate) sample(ctx, brief context.Context, n int64) {
	s := e.service
	var missing []int64
	for i := range sampleCount {
		// Steps of the golden ratio spread evenly, and fit no regular pattern in the data.
		_, position := math.Modf(float64(i+1) * math.Phi)
		off := int64(position * float64(max(0, n-sampleBytes)))
		if !s.cache.IsResident(e.object, s.geometry.ChunkIndex(off)) || !e.add(ctx, off) {
			missing = append(missing, off)
		}
	}
	for _, off := range missing {
		if e.savings >= minSavings*sampleCount {
			return
		}
		if e.add(brief, off) {
			continue
		}
		e.guessed = true
		if _, known := s.cache.Digest(e.object, s.geometry.ChunkIndex(off)); e.rawDisk && !known {
			e.samples, e.savings = e.samples+1, e.savings+1
		}
	}
}

// add takes the sample at off, which ends with its chunk at the latest.
func (e *estimate) add(ctx context.Context, off int64) (ok bool) {
	g := e.service.geometry
	index := g.ChunkIndex(off)
	end := min(off+sampleBytes, g.ChunkOffset(index)+g.ChunkLen(index, e.object.Size))
	off = max(g.ChunkOffset(index), end-sampleBytes)
	data := e.buf[:end-off]
	if len(data) == 0 || e.service.readCached(ctx, e.object, off, data) != nil {
		return false
	}
	e.samples++
	e.savings += max(0, 1-float64(len(sampleEncoder().EncodeAll(data, nil)))/float64(len(data)))
	return true
}
