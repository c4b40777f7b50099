package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/clientconn"
)

// responseStream is the response body of a download. After the header, fasthttp calls WriteTo, which writes directly
// to the connection. Close ends the goroutine of the stream.
type responseStream struct {
	server     *Server
	body       chunk.Body
	out        *clientconn.Writer
	delivered  *atomic.Int64 // bytes of the data that the client has got; more than out.Sent in a compressed body
	size       int64         // -1: unknown; then the body writes the chunked encoding of HTTP, except its end
	cancel     context.CancelFunc
	once       sync.Once
	stopWatch  func() // ends the checks for a disconnect
	logEntry   accessLogEntry
	download   notifications.Download // for the Observer; empty for other documents
	transfer   *transfer              // nil for other documents
	redirected bool                   // a node has redirected the client to this one
	err        error                  // reason why the client did not get the whole body
}

// respondStream makes b the response body. cancel ends the context of b, and can be called several times.
func (r *request) respondStream(b chunk.Body, size int64, p *clientconn.Pacer, cancel context.CancelFunc) {
	d := &responseStream{
		server: r.server, body: b, size: size, cancel: cancel, err: errNotBegun,
		out: r.server.bodies.NewWriter(r.http.Conn(), r.caller.ProjectID, r.transfer.Meter(), p),
	}
	d.delivered = &d.out.Sent
	r.server.running.Add(1)
	d.stopWatch = d.out.CancelOnDisconnect(r.traceCtx, cancel)
	r.responseStream = d
	r.http.Response.ImmediateHeaderFlush = true
	r.http.SetBodyStream(d, int(size))
}

var errNotBegun = errors.New("the client disconnected before the body began")

// SupportsBodyWriteTo makes fasthttp call WriteTo.
func (d *responseStream) SupportsBodyWriteTo() bool { return true }

// WriteTo writes the body directly to the connection. fasthttp's buffer is empty, because the header was flushed.
// After an error, also for a short body, fasthttp closes the connection.
func (d *responseStream) WriteTo(io.Writer) (int64, error) {
	n, err := d.body.WriteTo(d.out)
	if err == nil && d.size >= 0 && n != d.size {
		err = fmt.Errorf("the body ended at %d of %d bytes", n, d.size)
	}
	if err == nil && d.size < 0 { // fasthttp sends the last HTTP chunk, and the body may have ended long after its last byte
		d.out.RenewDeadline()
	}
	if d.err = err; err != nil {
		d.logEntry.transfer.watch.Check()
	}
	d.out.ResetIfBroken()
	if err != nil && !d.out.IsAbandoned() {
		d.logEntry.level = slog.LevelWarn // the cause is on the server's side
	}
	return n, err
}

func (d *responseStream) Read(p []byte) (int, error) { return d.body.Read(p) }

// Close stops reading the body and ends the goroutine.
func (d *responseStream) Close() error {
	d.once.Do(func() {
		d.cancel()
		d.stopWatch()
		d.body.Close()
		d.out.Stop()
		d.server.transfers.remove(d.transfer)
		if d.redirected {
			d.server.directBytes.Add(d.out.Sent.Load())
		}
		d.logEntry.transfer.afterBody(d, d.logEntry.level >= slog.LevelWarn)
		d.logEntry.write(d.out.Sent.Load(), d.err)
		if d.download.ImageID != "" {
			d.download.Bytes, d.download.Complete = d.delivered.Load(), d.err == nil
			d.server.cfg.Observer.DownloadEnded(d.download)
		}
		d.server.running.Done()
	})
	return nil
}
