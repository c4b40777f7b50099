package push

import (
	"context"
	"crypto/sha512"
	"errors"
	"hash"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// answerTimeout is the time between two checks that the service still stores the data, after it has received everything. Tests
// shorten it.
var answerTimeout = 10 * time.Minute

// maxBlindChecks is the number of these checks that may fail while the connection of the upload lives.
const maxBlindChecks = 5

var (
	errStalled    = imageapi.Errorf(imageapi.Unreachable, "the upload stalled")
	errBodyClosed = errors.New("the upload has ended")
	errTruncated  = errors.New("it has become shorter")
)

// uploadBody is the body of the upload request. The HTTP client may still read it after the response has arrived.
type uploadBody struct {
	config   Config
	reader   io.Reader
	expected int64 // size of the file; -1 if unknown
	timer    *time.Timer
	reports  sync.WaitGroup // reads that are counted, but have not reported their progress yet

	mu       sync.Mutex
	hash     hash.Hash
	count    int64 // bytes read so far
	started  bool
	reading  bool // a read waits for the file, and the timer stands still
	complete bool // everything was read
	closed   bool // no further reads are allowed
}

// newStallTimer returns a timer that cancels an upload. Each Reset delays that. A service that has received everything may need
// hours to store it, for example if it converts a disk. So the timer then starts again while the image has the status saving. This
// status ends if the node fails. A status that can't be read, as after the end of the token, is no reason to
// cancel at once.
func (c Config) newStallTimer(ctx context.Context, id string, isComplete func() bool, stop context.CancelCauseFunc) (t *time.Timer) {
	var blindChecks atomic.Int64
	t = time.AfterFunc(time.Hour, func() {
		if isComplete() {
			var m imageapi.Image
			err := imageapi.Retry(ctx, func() (err error) { m, err = c.Session.ShowImage(ctx, id); return err })
			if err != nil {
				blindChecks.Add(1)
			}
			isBlind := err != nil && ctx.Err() == nil && blindChecks.Load() <= maxBlindChecks
			if err == nil && m.Status == "saving" || isBlind {
				t.Reset(answerTimeout)
				return
			}
		}
		stop(errStalled)
	})
	t.Reset(c.StallTimeout)
	return t
}

// newBody returns the body of an upload, which calls stop if no data moves for too long. The caller must close it.
func (c Config) newBody(ctx context.Context, id string, stream io.Reader, stop context.CancelCauseFunc) *uploadBody {
	b := &uploadBody{config: c, reader: stream, expected: -1, hash: sha512.New()}
	if c.File != nil {
		b.reader, b.expected = io.NewSectionReader(c.File, 0, c.Size), c.Size
		b.complete = c.Size == 0
	}
	b.timer = c.newStallTimer(ctx, id, b.isComplete, stop)
	return b
}

// Read implements io.Reader for the HTTP client.
func (b *uploadBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	b.timer.Stop() // a slow file is not a stalled transfer
	b.started, b.reading = true, true
	closed := b.closed
	b.mu.Unlock()
	if closed {
		return 0, errBodyClosed
	}
	n, err := b.reader.Read(p)
	if err = b.add(p[:n], err); errors.Is(err, errBodyClosed) {
		return 0, err
	}
	defer b.reports.Done()
	b.config.Progress(int64(n))
	return n, err
}

// add counts the result of a read, and returns its error for the HTTP client.
func (b *uploadBody) add(p []byte, err error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return errBodyClosed
	}
	b.reports.Add(1)
	b.hash.Write(p)
	b.count += int64(len(p))
	b.complete = b.count == b.expected || b.expected < 0 && isEnd(err)
	b.reading = false
	b.resetTimerLocked(b.complete || err != nil)
	if isEnd(err) && b.count < b.expected {
		err = errTruncated
	}
	if err != nil && !isEnd(err) {
		err = imageapi.Wrap(imageapi.Failed, err, "can't read the file")
	}
	return err
}

// isEnd reports whether a reader has ended well. The error of a failed download can wrap io.EOF.
func isEnd(err error) bool {
	//mutate:replace TestFailedStreamEndsNoFrame err == io.EOF => errors.Is(err, io.EOF)
	return err == io.EOF //nolint:errorlint // see above
}

func (b *uploadBody) resetTimerLocked(awaitsAnswer bool) {
	wait := b.config.StallTimeout
	if awaitsAnswer {
		wait = max(wait, answerTimeout)
	}
	b.timer.Reset(wait)
}

// noteMove delays the stall timer, because data of earlier reads moves on.
func (b *uploadBody) noteMove() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed && !b.reading {
		b.resetTimerLocked(b.complete)
	}
}

// watch returns a reader for the HTTP client with data that was read from b earlier.
func (b *uploadBody) watch(data io.Reader) io.Reader { return &watchedReader{data: data, body: b} }

type watchedReader struct {
	data  io.Reader
	body  *uploadBody
	noted time.Time
}

func (r *watchedReader) Read(p []byte) (int, error) {
	if time.Since(r.noted) > r.body.config.StallTimeout/16 { // not each time, because the hash holds the lock
		r.noted = time.Now()
		r.body.noteMove()
	}
	return r.data.Read(p)
}

// close prevents further reads, so that the fields and the progress don't change any more. It reports whether a read had begun.
func (b *uploadBody) close() (begun bool) {
	defer b.reports.Wait() // without the lock, because a report writes to the terminal
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timer.Stop()
	b.closed = true
	return b.started
}

func (b *uploadBody) isComplete() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.complete
}

// cancelableReader returns a reader that ends with ctx. Its goroutine can't: a terminal or a pipe may block a read.
func cancelableReader(ctx context.Context, stream io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.CloseWithError(context.Cause(ctx)) })
	go func() {
		_, err := io.Copy(w, stream)
		w.CloseWithError(err)
	}()
	return r
}
