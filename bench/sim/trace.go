package sim

import (
	"math"
	"math/rand/v2"
	"sort"
)

// Request is a read of the chunks From to To of an image; To is exclusive.
type Request struct {
	Image, From, To int
}

// Trace is a sequence of reads. All sizes are in chunks.
type Trace struct {
	Name     string
	Sizes    map[int]int // size of each image
	Requests []Request
}

// forEachChunk calls fn for each chunk of each request.
func (t Trace) forEachChunk(fn func(id chunkID)) {
	for _, r := range t.Requests {
		for i := r.From; i < r.To; i++ {
			fn(newChunkID(r.Image, i))
		}
	}
}

// Footprint returns the number of different chunks that the trace reads.
func (t Trace) Footprint() int {
	seen := map[chunkID]bool{}
	t.forEachChunk(func(id chunkID) { seen[id] = true })
	return len(seen)
}

// traceBuilder creates a trace of concurrent downloads.
type traceBuilder struct {
	*rand.Rand
	trace  Trace
	active []Request // remaining chunks of each download
}

func newTraceBuilder(name string, seed uint64) *traceBuilder {
	return &traceBuilder{Rand: rand.New(rand.NewPCG(seed, 1)), trace: Trace{Name: name, Sizes: map[int]int{}}}
}

// extentSize is the size of an extent. The generated traces of whole downloads use extents as
// chunks, because all chunks of an extent are read together.
const extentSize = 64 << 20

// imageSize returns the size of an image. The sizes have a log-normal distribution around 2
// GiB, as in the catalogs of clouds.
func (m *traceBuilder) imageSize(image int) int {
	if m.trace.Sizes[image] == 0 {
		m.trace.Sizes[image] = max(4, min(200, int(32*math.Exp(0.8*m.NormFloat64()))))
	}
	return m.trace.Sizes[image]
}

const chunksPerTurn = 4 // chunks that a download reads before another one continues

// startRead starts the download of a whole image.
func (m *traceBuilder) startRead(image int) {
	m.active = append(m.active, Request{Image: image, To: m.imageSize(image)})
}

// interleave continues random downloads until at most left of them remain.
func (m *traceBuilder) interleave(left int) {
	for len(m.active) > left {
		i := m.IntN(len(m.active))
		r := &m.active[i]
		to := min(r.From+chunksPerTurn, r.To)
		m.trace.Requests = append(m.trace.Requests, Request{Image: r.Image, From: r.From, To: to})
		if r.From = to; r.From == r.To {
			m.active = append(m.active[:i], m.active[i+1:]...)
		}
	}
}

// zipf returns a function that selects a rank from 0 to n-1 with the weight 1/(rank+1)^s.
func zipf(r *rand.Rand, s float64, n int) func() int {
	sums := make([]float64, n)
	sum := 0.0
	for i := range sums {
		sum += math.Pow(float64(i+1), -s)
		sums[i] = sum
	}
	return func() int {
		return min(sort.SearchFloat64s(sums, r.Float64()*sum), n-1)
	}
}

// Popularity creates a trace of downloads of whole images, eight at a time. A few images are
// far more popular than the others (Zipf distribution with exponent 0.8). One of ten
// downloads is of an image that is never read again, such as a snapshot.
func Popularity(seed uint64, pulls int) Trace {
	m := newTraceBuilder("popularity", seed)
	draw := zipf(m.Rand, 0.8, 400)
	once := 1_000_000
	for range pulls {
		if m.IntN(10) == 0 {
			once++
			m.startRead(once)
		} else {
			m.startRead(draw())
		}
		m.interleave(7)
	}
	m.interleave(0)
	return m.trace
}

// Storms creates a trace in which many hypervisors boot the same image at almost the same
// time. Between these storms, single images are booted. After every sixth storm, a backup
// reads all images.
func Storms(seed uint64, waves int) Trace {
	m := newTraceBuilder("storms", seed)
	const images = 300
	draw := zipf(m.Rand, 0.8, images)
	for wave := range waves {
		hot := draw()
		for range 6 + m.IntN(6) {
			m.startRead(hot)
			m.interleave(8)
			if m.IntN(3) == 0 {
				m.startRead(draw())
			}
		}
		m.interleave(0)
		for range 20 {
			m.startRead(draw())
			m.interleave(4)
		}
		if wave%6 == 3 {
			first := m.IntN(images)
			for i := range images {
				m.startRead((first + i) % images)
				m.interleave(1)
			}
		}
		m.interleave(0)
	}
	return m.trace
}

// Churn creates a trace in which new versions replace popular images. Half of the reads are
// of whole images, and half are of ranges.
func Churn(seed uint64, reads int) Trace {
	m := newTraceBuilder("churn", seed)
	draw := zipf(m.Rand, 0.8, 250)
	for i := range reads {
		image := draw() + i/100 // after every 100 reads, each rank moves to the next image
		if m.IntN(2) == 0 {
			m.startRead(image)
		} else {
			size := m.imageSize(image)
			from := m.IntN(size)
			m.active = append(m.active, Request{Image: image, From: from, To: min(size, from+1+m.IntN(12))})
		}
		m.interleave(7)
	}
	m.interleave(0)
	return m.trace
}
