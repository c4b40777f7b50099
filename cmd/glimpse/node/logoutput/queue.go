// Package logoutput writes the log of a node, so that no request waits for the reader of the log. That reader is
// journald, the log driver of a container, a pipe or a disk, and each of them can hang or end.
//
// Data that may be lost: lines beyond maxQueued, lines whose write fails, and the queued lines of a killed process.
// Queue counts the first two kinds.
package logoutput

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// maxQueued limits the bytes that wait. That is enough for about 15,000 requests.
	maxQueued = 4 << 20
	// closeTime limits the wait of Close for a reader that takes nothing.
	closeTime = 2 * time.Second
	// maxWrite lets Close notice the progress of a slow reader. Linux never splits such a write to a pipe.
	maxWrite = 4 << 10
)

// Queue passes lines on to a writer in the background. Each call of Write must have whole lines.
type Queue struct {
	to        io.Writer
	afterLoss func(lines int64)
	dropped   atomic.Int64

	wake, progress chan struct{}
	closing, ended chan struct{}

	mu     sync.Mutex
	queued []byte
}

// NewQueue returns a running queue. It calls afterLoss when the writer works again after lines were dropped.
func NewQueue(to io.Writer, afterLoss func(lines int64)) *Queue {
	q := &Queue{
		to: to, afterLoss: afterLoss, wake: make(chan struct{}, 1), progress: make(chan struct{}, 1),
		closing: make(chan struct{}), ended: make(chan struct{}),
	}
	go q.run()
	return q
}

// Write never waits, and never fails.
func (q *Queue) Write(lines []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) >= maxQueued {
		q.drop(lines)
	} else {
		q.queued = append(q.queued, lines...)
		pause.Wake(q.wake)
	}
	return len(lines), nil
}

// Dropped returns the number of lines that have not reached the writer.
func (q *Queue) Dropped() int64 { return q.dropped.Load() }

func (q *Queue) drop(lines []byte) { q.dropped.Add(int64(bytes.Count(lines, []byte("\n")))) }

func (q *Queue) take() (lines []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	lines, q.queued = q.queued, nil
	return lines
}

func (q *Queue) run() {
	defer close(q.ended)
	var reported int64
	for isLast := false; !isLast; {
		select {
		case <-q.wake:
		case <-q.closing:
			isLast = true
		}
		for lines := q.take(); len(lines) > 0; lines = q.take() {
			if works, all := q.send(lines), q.Dropped(); works && all > reported {
				q.afterLoss(all - reported)
				reported = all
			}
		}
	}
}

// send reports whether the last write has succeeded.
func (q *Queue) send(lines []byte) (works bool) {
	for len(lines) > 0 {
		end := bytes.LastIndexByte(lines[:min(len(lines), maxWrite)], '\n') + 1
		if end == 0 {
			first, _, _ := bytes.Cut(lines, []byte("\n"))
			end = min(len(first)+1, len(lines))
		}
		n, err := q.to.Write(lines[:end])
		q.drop(lines[n:end])
		works, lines = err == nil, lines[end:]
		pause.Wake(q.progress)
	}
	return works
}

// Close waits for the queued lines. It returns false if the writer hangs. Only the end of the process can then end the
// write and its goroutine.
func (q *Queue) Close() (hasEnded bool) {
	close(q.closing)
	for limit := time.After(10 * closeTime); ; {
		select {
		case <-q.ended:
			return true
		case <-q.progress:
		case <-time.After(closeTime):
			return false
		case <-limit:
			return false
		}
	}
}
