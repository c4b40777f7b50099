package testkit

import (
	"fmt"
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
func (l *Log) Count(texts ...string) int { return CountLines(l.String(), texts...) }

// WaitFor is WaitForLines for this log.
func (l *Log) WaitFor(t T, texts ...string) int {
	t.Helper()
	return WaitForLines(t, l.String, texts...)
}

// CountLines returns the number of lines of a log that contain all of the texts.
func CountLines(log string, texts ...string) (n int) {
	for line := range strings.Lines(log) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}

// WaitForLines waits for a line that contains all of the texts, and returns the number of such lines. A goroutine usually
// logs an event after other goroutines can see its effect, so a wait for the effect is not enough.
func WaitForLines(t T, readLog func() string, texts ...string) (n int) {
	t.Helper()
	Eventually(t, func() (bool, string) {
		log := readLog()
		n = CountLines(log, texts...)
		return n > 0, fmt.Sprintf("%s\na line with %q in this log", log, texts)
	})
	return n
}
