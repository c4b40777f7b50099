package testkit

import (
	"slices"
	"strings"
	"sync"
)

// Log collects log output in memory. A test may read the output while other goroutines write.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends p.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// String returns all that was written.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Count returns the number of lines that contain all of the texts.
func (l *Log) Count(texts ...string) (n int) {
	for line := range strings.Lines(l.String()) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}

// WaitFor waits for a line that contains all of the texts. A goroutine usually logs an event after other goroutines
// can see its effect, so a wait for the effect is not enough.
func (l *Log) WaitFor(t T, texts ...string) {
	t.Helper()
	WaitUntil(t, "the log contains "+strings.Join(texts, " and "), func() bool { return l.Count(texts...) > 0 })
}
