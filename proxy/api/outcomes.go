package api

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"

	"github.com/valyala/fasthttp"
	"golang.org/x/sys/unix"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/clientwatch"
	"glimpse/registry"
	"glimpse/registry/image"
)

// transferKinds are the kinds of history.Transfer by the route.
var transferKinds = map[string]string{
	"GET /v2/images/{id}/file":                 history.Download,
	"GET /glimpse/v1/images/{id}/raw":          history.Download,
	"GET " + linkRoute:                         history.Download,
	"GET " + shortLinkRoute:                    history.Download,
	"GET " + swiftRoute:                        history.Download,
	"GET /glimpse/v1/images/{id}/blocks":       history.Blocks,
	"PUT /v2/images/{id}/file":                 history.Upload,
	"PUT /v2/images/{id}/stage":                history.Upload,
	"PUT /glimpse/v1/images/{id}/file.zst":     history.Upload,
	"PUT /glimpse/v1/images/{id}/stage.zst":    history.Upload,
	"PUT /glimpse/v1/images/{id}/parts":        history.Upload,
	"PUT /glimpse/v1/images/{id}/parts/{part}": history.Upload,
}

// A download with probeTicket and at most maxProbe bytes comes from glimpse doctor.
const probeTicket, maxProbe = "probe", 1 << 20

// beginTransfer adds a request with image data, or a read of records, to the history.
func (r *request) beginTransfer() {
	id, _ := r.http.UserValue("id").(string)
	kind := transferKinds[r.route]
	if r.route == forwardedRoute && r.sendsImage() {
		id, _ = r.uploadTarget()
		kind = history.Upload
	}
	if kind == "" && r.readsRecords() {
		id, _ = parseUploadPath(string(r.http.URI().PathOriginal()))
		kind = history.Record
	}
	if kind == "" || r.http.IsHead() {
		return
	}
	if !image.IsID(id) { // other text could be a part of a link
		id = ""
	}
	t := history.Transfer{Kind: kind, Image: strings.Clone(id), Client: r.server.clientAddress(r.http), RequestID: r.id}
	if kind == history.Upload {
		t.Target = truncate(r.requestedStore())
	}
	t.IsForCopy = r.header(image.PurposeHeader) == image.PurposeCopy
	r.transfer = r.server.cfg.History.Begin(t)
	r.traceCtx = r.transfer.Attach(r.traceCtx)
	if r.checksDataItself() {
		r.traceCtx = chunk.WithEarlyBytes(r.traceCtx)
	}
	r.isRecordRead, r.namesImage = kind == history.Record, id != ""
	// A further part also waits for the other parts of its client. The first request stands for the whole upload.
	if r.transfer != nil && !strings.HasSuffix(r.route, "{part}") {
		conn := r.http.Conn()
		r.watch = &clientwatch.Watch{
			Info: func() *unix.TCPInfo { return clientconn.TCPInfo(conn) }, Meter: r.transfer.Meter(),
			IsUpload: kind == history.Upload, HasParts: strings.HasSuffix(r.route, "/parts"),
		}
		r.watch.Start()
	}
}

// readsRecords includes the schemas: glanceclient needs them for each record.
func (r *request) readsRecords() bool {
	isBelow := func(prefix string) bool { return bytes.HasPrefix(r.http.URI().PathOriginal(), []byte(prefix)) }
	return r.http.IsGet() && (isBelow("/v2/images") || isBelow("/v2/schemas/image"))
}

func (c *caller) nameIn(t *history.Transfer) {
	t.Project, t.User = c.ProjectID, c.UserID
	t.ProjectName, t.UserName = c.ProjectName, c.UserName
}

// noteLocations finds out whether a download depends on the server of a user.
func (r *request) noteLocations(m image.Image) {
	r.readsUsersData = r.server.cfg.Stores.IsUsers(m)
}

var errNodeStops = errors.New("the node has stopped during the transfer")

// transferEnd ends the entry of a request in the history. It has copies, because a download outlasts its request.
type transferEnd struct {
	entry          *history.Entry // nil: the request is no transfer
	result         history.Result
	watch          *clientwatch.Watch
	isProbe        bool
	isRecordRead   bool
	readsUsersData bool
}

// prepareTransferEnd follows the handler.
func (r *request) prepareTransferEnd() transferEnd {
	code := r.http.Response.StatusCode()
	// Clients try each name as an id first. Such errors, and those of a list's filters, also repeat a part of the URL.
	isSearch := r.isRecordRead && !r.namesImage && (code == fasthttp.StatusNotFound || code == fasthttp.StatusBadRequest)
	if r.transfer == nil || r.continued || code == fasthttp.StatusNotModified || isSearch {
		r.watch.End()
		r.transfer.Discard()
		return transferEnd{}
	}
	e := transferEnd{entry: r.transfer, isProbe: string(r.http.QueryArgs().Peek(ticketParameter)) == probeTicket}
	e.watch, e.isRecordRead, e.readsUsersData = r.watch, r.isRecordRead, r.readsUsersData
	e.result = history.Result{
		Outcome: r.outcome(code), Err: r.cause, HasOwnID: r.header(requestIDHeader) != r.id, Stored: r.storedBytes,
		IsPart: code == fasthttp.StatusPartialContent || strings.HasSuffix(r.route, "/blocks") || strings.Contains(r.route, "/parts"),
	}
	if e.result.Outcome == history.Abandoned && r.server.ctx.Err() != nil {
		e.result.Outcome, e.result.Err = history.Failed, errNodeStops
	}
	var target *url.URL
	if code == fasthttp.StatusTemporaryRedirect && !r.isRecordRead && !r.hasLeft {
		target, _ = url.Parse(string(r.http.Response.Header.Peek("Location")))
	}
	r.transfer.Update(func(t *history.Transfer) {
		r.caller.nameIn(t)
		t.Status, t.ImageName = code, nameOrEmpty(r.imageName)
		if target != nil {
			t.Kind, t.Target = history.Redirect, target.Host
		}
	})
	return e
}

// outcome judges a request before its response body.
func (r *request) outcome(code int) string {
	switch {
	case code < fasthttp.StatusBadRequest:
		return history.Complete
	case r.uploadBody != nil && r.uploadBody.IsAbandoned() || code == fasthttp.StatusRequestTimeout:
		return history.Abandoned
	case errors.Is(r.cause, context.Canceled):
		return history.Abandoned
	case r.logLevel >= slog.LevelWarn || code >= fasthttp.StatusInternalServerError:
		return history.Failed
	}
	return history.Refused
}

// afterBody adds the result of a response body.
func (e *transferEnd) afterBody(d *responseStream, isOwnFault bool) {
	if e.entry == nil || e.result.Outcome != history.Complete {
		return
	}
	if d.size >= 0 || d.delivered != &d.out.Sent { // otherwise the body has more than image data
		e.result.Bytes = d.delivered.Load()
	}
	switch e.result.Err = d.err; {
	case d.err == nil:
	case d.server.ctx.Err() != nil:
		e.result.Outcome, e.result.Err = history.Failed, errNodeStops
	case isOwnFault:
		e.result.Outcome = history.Failed
	default:
		e.result.Outcome = history.Abandoned
	}
	e.isProbe = e.isProbe && d.size >= 0 && d.size <= maxProbe
}

func (e *transferEnd) record() {
	if e.isProbe {
		e.watch.End()
		e.entry.Discard()
		return
	}
	isUsers := e.readsUsersData && !errors.As(e.result.Err, new(*registry.DatabaseOutage))
	if e.result.Outcome == history.Failed && isUsers {
		e.result.Outcome = history.Refused
	}
	e.watch.Judge(&e.result, e.readsUsersData)
	e.entry.End(e.result)
}
