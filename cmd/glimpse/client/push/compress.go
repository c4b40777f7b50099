package push

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
	"uuid"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/sending/compression"
)

const (
	// minCompressed is the size below which the question for compression costs more than it saves.
	minCompressed = 256 << 10
	// A file is compressed if so many samples of this size shrink by a twentieth.
	samples, sampleSize = 32, 32 << 10
	// maxKept is the data of a stream that stays in memory until a node has confirmed the upload.
	maxKept = 8 << 20
	// maxRatio is the ratio up to which the sockets hold so little work that a block needs no window.
	maxRatio = 16
)

// errUnconfirmed ends the upload of a stream that no node confirms, as behind a proxy that collects whole requests.
var errUnconfirmed = imageapi.Errorf(imageapi.Unreachable, "no node confirms the compressed upload")

// mayCompress reports whether a compressed upload to a node is worth the attempt.
func (c Config) mayCompress(ctx context.Context, n imageapi.Node) bool {
	if c.Size < minCompressed && (c.File != nil || c.Size > 0) {
		return false
	}
	return (c.File == nil || c.fileShrinks()) && c.Session.AcceptsZstd(ctx, n.URL)
}

// fileShrinks compresses samples from the whole file. The upload reports a file that can't be read.
func (c Config) fileShrinks() bool {
	step := c.Size / samples
	sample := make([]byte, min(sampleSize, step))
	var packed []byte
	saved := 0
	for i := range int64(samples) {
		_, err := c.File.ReadAt(sample, i*step+(step-int64(len(sample)))/2)
		if err == nil {
			packed, err = compression.AppendBlocks(packed[:0], sample, compression.ShrinkAll)
		}
		if saved += len(sample) - len(packed); err != nil || saved >= samples*len(sample)/20 {
			return err == nil
		}
	}
	return false
}

// zstdUpload sends the data in one compressed request; see proxy/PROTOCOLS.md.
type zstdUpload struct {
	Config
	target  imageapi.ZstdUpload
	readers *sync.WaitGroup // waits for the goroutines that read the data, which can outlast the request

	// The encoder owns these fields while it runs. Each attempt of the request begins with new values.
	body       *uploadBody
	source     *relay
	window     *window
	kept       []byte // all data that the encoder has taken from a stream, until a node confirms the upload
	isComplete bool   // the HTTP client has taken the end of the frame
}

func (c Config) newZstdUpload(id string, n imageapi.Node, size int64, readers *sync.WaitGroup) *zstdUpload {
	return &zstdUpload{Config: c, readers: readers, target: imageapi.ZstdUpload{
		Base: n.URL, ImageID: id, Key: uuid.New().String(), Store: c.Store, IsStaged: c.stages(), Size: size,
	}}
}

// send calls begin for each attempt. The goroutines in readers end with ctx.
func (u *zstdUpload) send(ctx context.Context, begin func() (*uploadBody, error)) error {
	request, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	traced, delivered := imageapi.CountDelivery(request)
	endAttempt := func() {}
	defer func() { endAttempt() }()
	return u.Session.UploadZstd(traced, u.target, func() (io.Reader, error) {
		endAttempt()
		b, err := begin()
		if err != nil {
			return nil, err
		}
		u.body, u.source, u.kept, u.isComplete = b, readAhead(ctx, b, u.readers), nil, false
		u.window = &window{ask: u.askProgress, moved: b.noteMove, began: time.Now()}
		attempt, stop := context.WithCancelCause(request)
		out := newRelay(attempt)
		var encoder sync.WaitGroup
		encoder.Go(func() {
			if err := u.encode(attempt, out, delivered); err != nil && attempt.Err() == nil {
				cancel(err)
			}
		})
		endAttempt = func() { stop(errBodyClosed); encoder.Wait() }
		return b.watch(out), nil
	})
}

func (u *zstdUpload) askProgress(ctx context.Context, last imageapi.UploadProgress) (imageapi.UploadProgress, error) {
	return u.Session.ShowProgress(ctx, u.target, last)
}

// encode passes the frame to out, until ctx ends. delivered is the result of imageapi.CountDelivery.
func (u *zstdUpload) encode(ctx context.Context, out *relay, delivered func() int64) error {
	var link imageapi.UploadLink
	var sent int64
	header, sum := compression.BeginFrame()
	isOpen := out.put(block{data: header})
	for buf, other := []byte(nil), []byte(nil); isOpen; buf, other = other, buf {
		began := time.Now()
		b := u.source.take(ctx)
		waited, isLast := time.Since(began), isEnd(b.err)
		err := u.keep(ctx, b.data)
		if b.err != nil && !isLast {
			return b.err
		}
		if err != nil {
			return err
		}
		sum.Write(b.data)
		sent += int64(len(b.data))
		effort := compression.ShrinkAll
		if link.IsFast() {
			effort = compression.ShrinkZeros
		}
		buf, err = compression.AppendBlocks(buf[:0], b.data, effort)
		isTiny := len(buf) < len(b.data)/maxRatio
		//mutate:replace TestZerosStayCloseToSlowNode isTiny && => isTiny && false &&
		//mutate:false TestZerosFillSocketsWithoutProgress
		if err == nil && isTiny && !u.window.admits(ctx, sent) {
			buf, err = compression.AppendBlocks(buf[:0], b.data, compression.ShrinkNothing)
		}
		if err != nil {
			return imageapi.Wrap(imageapi.Failed, err, "can't compress the data")
		}
		if isLast {
			u.isComplete = out.put(block{compression.EndFrame(buf, sum), io.EOF})
			break
		}
		began = time.Now()
		isOpen = out.put(block{data: buf})
		if arrived := delivered(); isTiny { // the link has been idle, or has carried earlier blocks
			link.Measure(0, time.Since(began))
		} else {
			link.Measure(arrived, waited+time.Since(began))
		}
	}
	return nil
}

// keep saves the data of a stream for a plain upload. Beyond maxKept, it needs a node that confirms the upload.
func (u *zstdUpload) keep(ctx context.Context, data []byte) error {
	if u.File != nil || u.window.isConfirmed {
		return nil
	}
	if u.kept = append(u.kept, data...); len(u.kept) < maxKept {
		return nil
	}
	//mutate:false TestRefusedCompressionContinuesWithPlainData
	if !u.window.update(ctx) {
		return errUnconfirmed
	}
	u.kept = nil
	return nil
}

// allowsPlainUpload reports whether send has failed with err because the service may lack compressed uploads.
func (u *zstdUpload) allowsPlainUpload(ctx context.Context, err error) bool {
	switch {
	case imageapi.IsProxyLimit(err) && (u.File != nil || !u.window.isConfirmed): // a node may have got the start
		return u.awaitQueued(ctx, u.target.ImageID)
	//mutate:replace TestConfirmedStreamIsNotSentAgain u.window.isConfirmed => false
	case err == nil || u.window.isConfirmed:
		return false
	case errors.Is(err, errUnconfirmed):
		u.Session.AvoidZstd(u.target.Base) // each further stream would wait as long
		return u.awaitQueued(ctx, u.target.ImageID)
	}
	mayBeRefused := imageapi.MayLackExtension(err) || imageapi.StatusOf(err) == http.StatusLengthRequired
	return mayBeRefused && u.isQueued(ctx, u.target.ImageID)
}

// wholeStream returns the stream from its start, after allowsPlainUpload.
func (u *zstdUpload) wholeStream() io.Reader {
	return u.body.watch(io.MultiReader(bytes.NewReader(u.kept), u.source))
}

// compressPart returns a frame with the data, or nil unless the frame is smaller. A node without compressed uploads
// refuses a part by this size. The upload reports data that can't be read.
func compressPart(data *io.SectionReader) []byte {
	frame, sum := compression.BeginFrame()
	buf := make([]byte, blockSize)
	for off := int64(0); off < data.Size(); off += blockSize {
		b := buf[:min(blockSize, data.Size()-off)]
		if n, _ := data.ReadAt(b, off); n < len(b) {
			return nil
		}
		sum.Write(b)
		var err error
		if frame, err = compression.AppendBlocks(frame, b, compression.ShrinkAll); err != nil {
			return nil
		}
	}
	if frame = compression.EndFrame(frame, sum); int64(len(frame)) >= data.Size() {
		return nil
	}
	return frame
}
