package imageapi

import (
	"sync"
	"time"
)

const (
	// plainRate is the rate in bytes per second from which even S2 takes more time than it saves.
	plainRate = 4 * slowRate
	// maxPayloadWait limits the weight of one wait. A slow link delays most blocks, and a busy processor only a few.
	maxPayloadWait = 4 * time.Millisecond
	// minMeasuredBytes keeps one long wait from deciding.
	minMeasuredBytes = 8 * BlockSize
)

// DiskLink chooses the encoding for the download of a whole disk. Like the download of a file, it begins without
// compression, and never returns to a cheaper encoding. It is safe for concurrent use.
type DiskLink struct {
	mu              sync.Mutex
	encoding        int // 0: not measured yet
	received        int64
	waited, counted time.Duration
}

// measure is like LinkSpeed.Measure. A nil link measures nothing.
func (l *DiskLink) measure(bytes int, took time.Duration) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.received, l.waited, l.counted = l.received+int64(bytes), l.waited+took, l.counted+min(took, maxPayloadWait)
	if l.waited < measuredWait || l.received < minMeasuredBytes {
		return
	}
	if isSlowRate(l.received, l.counted) {
		l.encoding = encodingZstd
	} else if l.encoding == 0 && float64(l.received) < plainRate*l.counted.Seconds() {
		l.encoding = encodingS2
	}
	l.received, l.waited, l.counted = 0, 0, 0
}

// choose returns the encoding for the next blocks, which is zstd for a nil link.
func (l *DiskLink) choose() int {
	if l == nil {
		return encodingZstd
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.encoding, encodingPlain)
}
