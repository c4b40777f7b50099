package origin

import (
	"errors"
	"io"
	"time"
)

// A periodic service waits for its rate most of the time. With parallel requests, it would hold the buffers that
// uploads and copies can borrow, and would gain nothing. So it reads with one request while that is fast enough.

// paceTime is the time over which a pacedWriter compares a stream with its destination.
const paceTime = 2 * time.Second

var errSlowStream = errors.New("one request is slower than the destination")

// pacedWriter returns errSlowStream if its destination has been idle for three quarters of the time.
type pacedWriter struct {
	to    io.Writer
	began time.Time
	busy  time.Duration
}

func (w *pacedWriter) Write(p []byte) (int, error) {
	now := time.Now()
	if took := now.Sub(w.began); took >= paceTime {
		if !w.began.IsZero() && w.busy < took/4 {
			return 0, errSlowStream
		}
		w.began, w.busy = now, 0
	}
	n, err := w.to.Write(p)
	w.busy += time.Since(now)
	return n, err
}
