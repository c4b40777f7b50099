package api

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/compression"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// upload is a request that brings the data of an image, or a part of it. It ends with its handler.
type upload struct {
	request *request
	decoder *compression.Upload // see withDecoder; may be nil
	image   image.Image         // set by checkImageData
	size    int64               // of the body after decoding, or -1; set by checkImageData
}

// withUpload is for the routes of uploads that reserve no decoder.
func withUpload(fn func(*upload) error) handlerFunc {
	return func(r *request) error { return fn(&upload{request: r}) }
}

// uploadImage stores the data of an image.
func uploadImage(u *upload) error {
	return u.receive(u.checkUpload, u.request.requestedStore(), u.request.server.cfg.Uploader.Upload)
}

func (u *upload) receive(check func() error, target string, store storeFunc) error {
	r := u.request
	err := r.outlastOutage(check)
	if err == nil {
		err = r.order().check(r.ctx)
	}
	if err != nil {
		return err
	}
	return r.respondNoContent(u.receiveBody(target, u.track(store)))
}

// checkUpload makes all checks without the body, and before it if the client waits for "100 Continue".
func (u *upload) checkUpload() error { return u.checkImageData("upload_image") }

// checkImageData checks the media type, the size, the permission and the status of the image.
func (u *upload) checkImageData(rule string) (err error) {
	r := u.request
	if r.mediaType() != "application/octet-stream" {
		return image.Errorf(image.Unsupported, "The Content-Type must be application/octet-stream.")
	}
	if u.size, err = r.declaredSize(); err != nil {
		return err
	}
	if u.image, err = r.loadImage(rule); err != nil {
		return err
	}
	if m := u.image; m.Status != image.Queued {
		return image.Errorf(image.Conflict, "Image %s is in status '%s': data can be uploaded to a queued image only.",
			m.ID, m.Status)
	}
	if err := r.caller.checkOwner(u.image); err != nil {
		return err
	}
	if u.size > r.server.cfg.Limits.SizeCap {
		return image.Errorf(image.TooLarge, "Image exceeds the size limit of %d bytes.", r.server.cfg.Limits.SizeCap)
	}
	return nil
}

const imageSizeHeader = "X-Openstack-Image-Size"

// declaredSize returns Content-Length or, for a chunked or compressed body, X-OpenStack-Image-Size. It is -1 without
// both.
func (r *request) declaredSize() (int64, error) {
	size := int64(r.http.Request.Header.ContentLength())
	if size == -2 { // the request has no body
		size = 0
	}
	if r.isCompressed() {
		//mutate:false TestDamagedCompressedUploadActivatesNothing
		if size == 0 {
			return 0, image.Errorf(image.Invalid, "A compressed upload needs a body.")
		}
		size = -1
	}
	h := r.header(imageSizeHeader)
	if h == "" {
		return size, nil
	}
	n, err := strconv.ParseInt(h, 10, 64)
	if err != nil || n < 0 || size >= 0 && size != n {
		return 0, image.Errorf(image.Invalid, "X-OpenStack-Image-Size is not the size of the body.")
	}
	return n, nil
}

// receiveBody passes the body to store. An error closes the connection, because the client may still be sending.
func (u *upload) receiveBody(target string, store storeFunc) error {
	r := u.request
	data := operations.Upload{
		Image: u.image, Body: strings.NewReader(""), Announced: u.size, Request: r.uploadRequest(u.size), Store: target,
		Token: secret.Text(r.header("X-Auth-Token")),
	}
	if stream := r.http.RequestBodyStream(); stream != nil {
		b := r.openUploadBody(stream, u.decoder)
		defer b.Stop()
		data.Body, data.Interrupt, data.HasLeft = b, b.Interrupt, b.HasLeft
	}
	_, err := store(r.ctx, data)
	if err != nil {
		r.http.Response.SetConnectionClose()
	}
	return err
}

// openUploadBody returns the body of the request, and lets the history see its bytes and its waits.
// A compressed body is decoded first, so that all limits count the bytes of the image.
func (r *request) openUploadBody(stream io.Reader, decoder *compression.Upload) *clientconn.Reader {
	size := int64(r.http.Request.Header.ContentLength())
	if r.isCompressed() {
		decoded, _ := r.declaredSize() // the handler has checked it
		stream, size = compression.Decode(stream, decoded, decoder), -1
	}
	r.uploadBody = r.server.bodies.NewReader(r.http.Conn(), stream, size, r.caller.ProjectID, r.transfer.Meter())
	r.transfer.CountWith(&r.uploadBody.Received)
	return r.uploadBody
}

// handleExpect handles "Expect: 100-continue". An upload that would be refused is refused
// before the client sends its body. For all other requests, the client may send the body.
func (s *Server) handleExpect(http *fasthttp.RequestCtx) int {
	id, part := parseUploadPath(s.normalizePath(http))
	check := map[string]func(*upload) error{"file": (*upload).checkUpload, "stage": (*upload).checkStage}[part]
	if check == nil || !http.IsPut() {
		return fasthttp.StatusContinue
	}
	refused := false
	http.SetUserValue("id", id)
	s.serveRequest(http, "PUT /v2/images/{id}/"+part, func(r *request) error {
		err := r.authenticate()
		if err == nil {
			err = check(&upload{request: r})
		}
		if refused = err != nil; refused {
			r.beginAudit()
		}
		r.continued = !refused
		r.bodyMayFollow = refused // a client that waits too long for the response sends its body anyway
		return err
	})
	if refused {
		return http.Response.StatusCode()
	}
	http.Response.Reset()
	return fasthttp.StatusContinue
}

// parseUploadPath returns the image id and the last part of a path below an image, with their escapes.
func parseUploadPath(path string) (id, part string) {
	below, ok := strings.CutPrefix(path, "/v2/images/")
	if !ok {
		return "", ""
	}
	id, part, _ = strings.Cut(below, "/")
	return id, part
}

// stageImage stores the data of an image for a later import with the method glance-direct.
func stageImage(u *upload) error {
	return u.receive(u.checkStage, "", u.request.server.cfg.Import.Stage)
}

// checkStage makes all checks that don't need the body, like checkUpload.
func (u *upload) checkStage() error {
	if !slices.Contains(u.request.server.documents.importMethods, string(importing.GlanceDirect)) {
		return image.Errorf(image.NotFound, "'glance-direct' method is not available at this site.")
	}
	return u.checkImageData("modify_image")
}

// Nova, Cinder and other clients repeat an upload after a lost connection or 503, and keystoneauth after 401. They
// don't go back to the start of their file, so the second request has only the rest of the image. Only a
// request id shows this (see arrivals.go), and not all clients send one. So no upload gets these statuses.

// sendsImage reports whether the client may have read a part of an image from its file for this request.
func (r *request) sendsImage() bool {
	if !r.http.IsPut() || r.http.RequestBodyStream() == nil {
		return false
	}
	_, part := r.uploadTarget()
	return part == "file" || part == "stage"
}

// statusForUpload returns another status for one after which clients would repeat the upload of this request.
func (r *request) statusForUpload(code int, cause error) int {
	switch {
	//mutate:replace TestUploadToMissingFolderIsNotRepeated && !r.repeatsWithRest() =>
	case origin.LacksFolder(cause) && !r.repeatsWithRest():
		return code
	//mutate:false TestUploadDuringOutageIsNotRepeated
	case code == fasthttp.StatusServiceUnavailable && r.sendsImage():
		return fasthttp.StatusBadGateway
	//mutate:false TestUploadWithInvalidTokenIsNotRepeated
	case code == fasthttp.StatusUnauthorized && r.sendsImage() && r.repeatsWithRest():
		return fasthttp.StatusForbidden
	}
	return code
}

// repeatsWithRest reports whether the client repeats an upload with only the rest of its file, and announces no size that would
// reveal the loss.
func (r *request) repeatsWithRest() bool {
	agent := r.header("User-Agent")
	return r.header(imageSizeHeader) == "" && (strings.Contains(agent, "keystoneauth1") || strings.Contains(agent, "python-glanceclient"))
}

// uploadRequest identifies the upload of this request. size is the announced size, or -1.
func (r *request) uploadRequest(size int64) registry.UploadRequest {
	return registry.UploadRequest{ID: r.header(requestIDHeader), Size: size}
}

// outlastOutage calls fn again while Keystone or the database do not answer, if the client is sending an image. It returns the
// last result of fn. The client waits no longer than for a transfer without progress.
func (r *request) outlastOutage(fn func() error) error {
	err := fn()
	if image.KindOf(err) != image.Unavailable || !r.sendsImage() {
		return err
	}
	r.order().share(r.ctx)
	ctx, cancel := context.WithDeadline(r.ctx, r.start.Add(r.server.cfg.StallTimeout))
	defer cancel()
	backoff := pause.Backoff{First: 10 * time.Millisecond, Max: time.Second}
	for image.KindOf(err) == image.Unavailable && backoff.Wait(ctx) == nil {
		err = fn()
	}
	return err
}
