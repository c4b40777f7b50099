package imageapi

import (
	"io"
	"sync"
	"time"
)

const (
	// minMeasured is the smallest payload that tells the speed of a link. A smaller one can arrive together with its header.
	minMeasured = 24 << 10
	// A fast payload adds 1 to the score of a link, and a slow one subtracts 1. So single delays and bursts change nothing.
	minScore, fastScore, maxScore = -32, 3, 24
	// A host that is busy finds whole payloads in its buffers, also on a slow link. But then the larger responses for a fast
	// link show the mistake: each one with at least minResponse bytes and less than minResponseRate costs a penalty.
	minResponse     = 128 << 10
	minResponseRate = 16 << 20
	penalty         = 16
)

// countedBody counts the bytes of a response.
type countedBody struct {
	io.ReadCloser
	bytes int
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes += n
	return n, err
}

// LinkSpeed tells whether the link to the nodes is fast at present. A link that other hosts keep busy is slow. The zero
// value is a slow link, and nil is a link that stays slow. It is safe for concurrent use.
type LinkSpeed struct {
	mu    sync.Mutex
	score int
}

// Measure notes the time between the header of a block and the end of its payload. The node has encoded the block
// before it sends the header, so the time includes neither the work of the node nor the latency.
func (l *LinkSpeed) Measure(bytes int, took time.Duration) {
	switch {
	case bytes < minMeasured:
	case float64(bytes) >= slowRate*took.Seconds():
		l.add(1)
	default:
		l.add(-1)
	}
}

// confirm notes the duration of a response that was requested for a fast link.
func (l *LinkSpeed) confirm(bytes int, took time.Duration) {
	if bytes >= minResponse && float64(bytes) < minResponseRate*took.Seconds() {
		l.add(-penalty)
	}
}

func (l *LinkSpeed) add(points int) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.score = min(max(l.score+points, minScore), maxScore)
}

// IsFast reports whether most of the latest blocks have arrived with at least 64 MiB/s.
func (l *LinkSpeed) IsFast() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.score >= fastScore
}
