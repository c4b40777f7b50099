package upstream

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"glimpse/registry/image"
)

// Request is a request of a client.
type Request struct {
	Method string
	Target string      // path and query as the client has sent them
	Header http.Header // without those of the connection; see RemoveHopHeaders. Forward changes it
	Body   io.ReadCloser
	Size   int64 // of the body; -1: unknown
	File   *File // the image that the response should have; nil: another response
	// From is the first byte of the requested range, if the range has the end of File. Otherwise it is 0.
	From int64
	// NeedsLength says that the client can't receive a large response of unknown length, as with HTTP/1.0.
	NeedsLength bool

	reason string // see history.Transfer.Forwarded; "" for the node's own requests
}

// hopHeaders belong to one connection and are not forwarded.
var hopHeaders = []string{"Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

// RemoveHopHeaders removes the headers that belong to one connection.
func RemoveHopHeaders(h http.Header) {
	for _, list := range h.Values("Connection") {
		for name := range strings.SplitSeq(list, ",") {
			h.Del(strings.TrimSpace(name))
		}
	}
	for _, name := range hopHeaders {
		h.Del(name)
	}
}

// Forwarder passes the requests of clients to the upstream service, and checks the files in both directions.
type Forwarder struct {
	cfg       *settings
	client    *Client
	responses *Responses
	copies    *Copies
	nodes     *nodes
	uploads   uploadTable
}

// Forward sends a request to the upstream service. The caller closes the body of the response.
func (f *Forwarder) Forward(ctx context.Context, q Request) (*http.Response, error) {
	if isRead(q) {
		return f.forward(ctx, q)
	}
	return f.forwardChange(ctx, q)
}

// forward is Forward without the checks of expected hashes.
func (f *Forwarder) forward(ctx context.Context, q Request) (*http.Response, error) {
	for _, name := range []string{"Host", "Content-Length"} { // net/http sets them
		q.Header.Del(name)
	}
	// This node has asked for the body already. Apache would hold it back for a Glance under uWSGI, which never asks.
	q.Header.Del("Expect")
	if q.File != nil {
		q.Header.Del("Accept-Encoding") // the hash is that of the file without compression
		if newFileHash(q.File.record).Hash == nil {
			q.From = 0
		}
	}
	if q.From > 0 { // only the whole file has a hash
		for _, name := range []string{"Range", "Content-Range", "If-Range"} {
			q.Header.Del(name)
		}
	}
	q.reason = f.copies.reasonToForward(q.File)
	size := f.neededSize(ctx, q)
	f.client.addVia(q.Header)
	if q.Body == nil || q.Size >= 0 && q.Size <= maxShared { // a long upload is no sign of an outage
		defer time.AfterFunc(f.cfg.checkTimeout, f.client.startProbe).Stop()
	}
	resp, err := f.client.send(ctx, q)
	if err != nil {
		if q.Body != nil {
			q.Body.Close() // net/http does this only for requests that it gets
		}
		f.client.startProbe()
		return nil, unavailable(err)
	}
	//mutate:replace TestDownloadNeedsPermissionOfUpstream resp.StatusCode => 500
	if !isRead(q) && resp.StatusCode < http.StatusMultipleChoices {
		f.responses.noteChange(q.Target)
	}
	restoreLength(resp, size)
	if q.File != nil {
		if err := q.File.hashBody(resp, q.From); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// isRead reports whether a request changes nothing.
func isRead(q Request) bool { return q.Method == http.MethodGet || q.Method == http.MethodHead }

func unavailable(err error) error {
	return image.Wrap(image.Unavailable, err, "The Image service behind this node does not answer.")
}
