package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	// maxDuration is the longest time for a download. Without it, a server that is just fast
	// enough could keep one of the few parallel imports busy for years.
	maxDuration = 24 * time.Hour
	// rateWindow is the waiting time after which the rate is compared with the limit.
	rateWindow = time.Minute
	// maxFailures is the number of connections in a row that may end without progress.
	maxFailures = 8
	// minProgress is the number of bytes that count as progress. Some servers end each connection after a few bytes.
	minProgress = 64 << 10
)

// download is the body of a file. It spans several responses if connections break.
type download struct {
	client  *Client
	ctx     context.Context // Close ends it
	cancel  context.CancelCauseFunc
	stop    context.CancelFunc // stops the timer for maxDuration
	first   string             // URL from the caller
	url     string             // URL after the redirects
	options Options
	stream  *httpread.WatchedBody // nil after a broken connection

	size         int64 // -1: unknown
	version      version
	offersRanges bool
	offset       int64
	resumed      int64 // offset at which the current connection began
	failures     int
	err          error // result of all further reads

	patience time.Duration // the rest of Limits.Patience
	waited   time.Duration // time in this rate window spent in waiting for the server
	received int64         // bytes in this rate window
}

// version identifies a version of a file for If-Range: a strong ETag, or else the modification time; "": unknown.
type version string

func versionOf(h http.Header) version {
	if e := h.Get("ETag"); strings.HasPrefix(e, `"`) {
		return version(e)
	}
	return version(h.Get("Last-Modified"))
}

// request sends a request for the bytes from the offset on. stream reads its body.
func (d *download) request() (resp *http.Response, stream *httpread.WatchedBody, err error) {
	r, err := http.NewRequestWithContext(d.ctx, http.MethodGet, d.url, nil)
	if err != nil {
		return nil, nil, refuse("it is not a valid URL")
	}
	maps.Copy(r.Header, d.options.Header)
	r.Header.Set("Accept-Encoding", "identity")
	r.Header.Set("User-Agent", "glimpse")
	// Vendors replace files under the same URL. max-age=0 is not enough: the cache would then compare only modification times.
	//mutate:false TestCachesAreAskedForCurrentFile
	if !d.client.immutable {
		r.Header.Set("Cache-Control", "no-cache")
		r.Header.Set("Pragma", "no-cache")
	}
	if d.offset > 0 {
		r.Header.Set("Range", "bytes="+strconv.FormatInt(d.offset, 10)+"-")
		if d.version != "" {
			r.Header.Set("If-Range", string(d.version))
		}
	}
	watchdog := httpread.Watchdog{Limit: d.maxSilence(), Translate: d.client.translateError}
	resp, err = watchdog.Do(d.ctx, func(ctx context.Context) (*http.Response, error) {
		resp, err := d.client.http.Do(r.WithContext(ctx))
		if err != nil {
			return nil, d.client.translateError(ctx, err)
		}
		return resp, nil
	})
	if err != nil {
		return nil, nil, err
	}
	return resp, resp.Body.(*httpread.WatchedBody), nil
}

// maxSilence returns the limit for the next wait. If data has flowed and the server can continue, a new connection is
// the faster remedy. In other cases, a new request would fail, or make the server prepare the file again.
func (d *download) maxSilence() time.Duration {
	if d.offset-d.resumed >= minProgress && (d.client.immutable || d.offersRanges && d.version != "") {
		return d.client.limits.Silence
	}
	return max(d.client.limits.Silence, d.patience)
}

// begin checks the first response.
func (d *download) begin(resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return d.client.statusError(resp)
	}
	if resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 && resp.ProtoMajor < 2 && !d.options.DetectsCut {
		return image.Errorf(image.Invalid, "The server announces neither the size nor the end of the file, "+
			"so an incomplete download could not be detected. Give the hash of the file, or use another server.")
	}
	d.size, d.version, d.url = resp.ContentLength, versionOf(resp.Header), resp.Request.URL.String()
	d.offersRanges = resp.Header.Get("Accept-Ranges") == "bytes"
	return d.checkSize()
}

func (d *download) checkSize() error {
	if limit := d.client.limits.Size; limit > 0 && max(d.size, d.offset) > limit {
		return image.Errorf(image.TooLarge, "The file exceeds the size limit of %d bytes.", limit)
	}
	return nil
}

// Read continues after a broken connection.
func (d *download) Read(p []byte) (int, error) {
	for d.err == nil && len(p) > 0 {
		if d.stream == nil {
			d.err = d.resume()
			continue
		}
		start := time.Now()
		d.stream.SetLimit(d.maxSilence())
		n, err := d.stream.Read(p)
		d.offset += int64(n)
		d.waited, d.received = d.waited+time.Since(start), d.received+int64(n)
		if d.err = d.finishRead(err); d.err != nil && !errors.Is(d.err, io.EOF) {
			return 0, d.err
		}
		if n > 0 {
			return n, nil
		}
	}
	return 0, d.err
}

// finishRead checks the limits after a read. It returns io.EOF at the end, and nil if the download continues.
func (d *download) finishRead(err error) error {
	if limit := d.checkSize(); limit != nil {
		return limit
	}
	if d.ctx.Err() != nil {
		return context.Cause(d.ctx)
	}
	if d.size >= 0 && d.offset > d.size {
		return errChanged
	}
	//mutate:false TestShorterRangesAreContinued
	if errors.Is(err, io.EOF) && d.size >= 0 && d.offset != d.size {
		err = io.ErrUnexpectedEOF
	}
	switch {
	case errors.Is(err, io.EOF):
		return io.EOF
	case err != nil:
		d.stream.Close()
		d.stream = nil
		if d.size == d.offset {
			return io.EOF
		}
		if d.version == "" && !d.client.immutable {
			return image.Wrap(image.Unavailable, err, fmt.Sprintf("The connection broke after %d bytes. The download can't continue, because the server sends neither an ETag nor a modification time. Import the image again.", d.offset))
		}
	}
	return d.checkRate()
}

// checkRate returns an error if the server is too slow. Only the wait for it counts, not a slow image store.
func (d *download) checkRate() error {
	if d.waited < rateWindow {
		return nil
	}
	switch rate := float64(d.received) / d.waited.Seconds(); {
	case rate >= float64(d.client.limits.Rate):
		d.waited, d.received = 0, 0
	case d.patience > 0: // only the time beyond the patience stays in the window
		d.patience, d.waited = d.patience-d.waited, max(0, d.waited-d.patience)
		d.received = int64(rate * d.waited.Seconds())
	default:
		return image.Errorf(image.Unavailable, "The server is too slow: it sent %.0f bytes per second, and at least %d are required. Use another server.", rate, d.client.limits.Rate)
	}
	return nil
}

// resume requests the missing range, after a delay unless there was progress. nil: another attempt makes sense.
func (d *download) resume() error {
	if d.offset-d.resumed >= minProgress {
		d.failures = 0
	}
	d.resumed = d.offset
	if d.failures == maxFailures {
		return image.Errorf(image.Unavailable, "The connection to the server broke again and again, the last time after %d bytes. Import the image again later.", d.offset)
	}
	if d.failures > 0 {
		if err := pause.For(d.ctx, d.client.limits.RetryDelay<<(d.failures-1)); err != nil {
			return err
		}
	}
	d.failures++
	start := time.Now()
	resp, stream, err := d.request() //nolint:bodyclose // the end of the context closes it
	d.waited += time.Since(start)
	if err != nil {
		if d.ctx.Err() == nil && image.KindOf(err) == image.Unavailable {
			return d.checkRate()
		}
		return err
	}
	if err = d.checkRange(resp); err != nil || resp.StatusCode != http.StatusPartialContent {
		stream.Close()
		return err
	}
	d.stream, d.offersRanges = stream, true
	return nil
}

// checkRange returns an error if a response ends the download. Without the missing range, another attempt follows.
func (d *download) checkRange(resp *http.Response) error {
	switch code := resp.StatusCode; {
	case code == http.StatusPartialContent:
		got, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
		if err != nil || got.First != d.offset {
			return image.Errorf(image.Invalid, "The server sent another part of the file than requested. Use another server.")
		}
		//mutate:false TestChangedFileIsNeverCombined
		if v := versionOf(resp.Header); v != "" && v != d.version || got.Size >= 0 && d.size >= 0 && got.Size != d.size {
			return errChanged
		}
		d.size = max(got.Size, d.size)
		return d.checkSize()
	case code == http.StatusOK && versionOf(resp.Header) == d.version:
		return image.Errorf(image.Unavailable, "The connection broke after %d bytes, and the server can't continue a download. Import the image again.", d.offset)
	case code == http.StatusOK, code == http.StatusPreconditionFailed, code == http.StatusRequestedRangeNotSatisfiable:
		return errChanged
	case isTemporary(code):
		return d.checkRate()
	case d.url != d.first: // the target of the redirect may have been valid for a short time only
		d.url = d.first
		return nil
	}
	return d.client.statusError(resp)
}

var errChanged = image.Errorf(image.Invalid, "The file on the server has changed during the download, or it is shorter than announced. Import the image again.")

// Close ends the download and a waiting Read. It closes the connection unless the response was read to its end.
func (d *download) Close() error {
	d.cancel(errClosed)
	d.stop()
	return nil
}

var (
	errClosed   = errors.New("the download was closed")
	errDuration = image.Errorf(image.Unavailable, "The download takes more than 24 hours. Use a faster server.")
)
