package api

import (
	"context"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/clientconn"
	"glimpse/proxy/sending/clientwatch"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

// metadataTimeout limits a request that transfers no image data.
const metadataTimeout = 60 * time.Second

// request is the state of one request, for its handler only: fasthttp reuses the request afterwards.
type request struct {
	server   *Server
	http     *fasthttp.RequestCtx
	ctx      context.Context   // ends with the handler, or when the server cuts running requests
	traceCtx context.Context   // like ctx, but valid until the response was sent
	endTrace func([]slog.Attr) // see Config.StartTrace; nil: the request is not traced
	id       string            // X-Openstack-Request-Id
	route    string
	caller   caller

	bodyMemory     reservation // memory of a large JSON body
	start          time.Time
	bodySize       int64                         // bytes of a JSON body
	logLevel       slog.Level                    // level of the access log entry
	cause          error                         // cause of an error, for the log
	continued      bool                          // true: only "Expect: 100-continue" was handled, and the request itself follows
	responseStream *responseStream               // response body of a download
	readsUsersData bool                          // see noteLocations
	transfer       *history.Entry                // nil: the history ignores the request
	imageName      *string                       // for transfer
	storedBytes    int64                         // see history.Result.Stored
	change         *change                       // nil: the history records no change
	watch          *clientwatch.Watch            // of transfer; may be nil
	hasLeft        bool                          // the client has left before the response
	isRecordRead   bool                          // transfer has the kind history.Record
	namesImage     bool                          // transfer has an image
	audited        *notifications.AuditedRequest // nil: the request is not audited, or not authenticated yet

	uploadBody    *clientconn.Reader // request body of an upload
	bodyRead      bool               // true: the JSON body was read as far as possible
	bodyMayFollow bool               // true: the client may send a body although the server has refused it
}

// pathParam returns a part of the path without escapes.
func (r *request) pathParam(name string) (string, error) {
	raw, _ := r.http.UserValue(name).(string)
	v, err := url.PathUnescape(raw)
	if err != nil {
		return "", image.Errorf(image.Invalid, "The path contains an invalid escape sequence.")
	}
	return v, nil
}

// header returns a copy of a request header.
func (r *request) header(name string) string { return string(r.http.Request.Header.Peek(name)) }

// hasHeader reports whether the request has a header, even an empty one.
func (r *request) hasHeader(name string) bool { return r.http.Request.Header.Peek(name) != nil }

// headerValues returns all values of a header. An empty header has an empty value.
func (r *request) headerValues(name string) (values []string) {
	for _, v := range r.http.Request.Header.PeekAll(name) {
		values = append(values, string(v))
	}
	return values
}

// allHeaders iterates over copies of all headers, including repeated ones.
func (r *request) allHeaders(yield func(name, value string) bool) {
	for name, value := range r.http.Request.Header.All() {
		if !yield(string(name), string(value)) {
			return
		}
	}
}

// authenticate authenticates the caller and selects the policy rules for the whole request.
func (r *request) authenticate() error {
	who, err := r.identify()
	if err != nil {
		return err
	}
	r.caller = caller{Identity: who, policy: r.server.cfg.Policy()}
	if err := r.checkWebPage(); err != nil {
		return err
	}
	if !r.caller.deriveRights() {
		return refuseScope(r.route)
	}
	return nil
}

// refuseScope returns the answer to a token for a domain or the system. Such a token can't see any image, so Glance
// answers 404 to requests for a single image.
func refuseScope(route string) error {
	kind := image.Forbidden
	if strings.Contains(route, " /v2/images/{id}") || strings.Contains(route, " /v2/stores/{store}/{id}") {
		kind = image.NotFound
	}
	return image.Errorf(kind, "The Image API accepts only tokens with the scope of a project.")
}

// identify returns the identity of the caller.
func (r *request) identify() (identity.Identity, error) {
	defer r.transfer.Meter().Begin(meter.Keystone).End()
	remote, _ := remoteAddr(r.http)
	caller, err := r.server.cfg.Auth.Authenticate(r.ctx, identity.Request{
		Token: r.header("X-Auth-Token"), ServiceToken: r.header("X-Service-Token"), Remote: remote, Conn: r.http,
		Headers: r.allHeaders, Method: string(r.http.Method()), Path: string(r.http.URI().PathOriginal()),
	})
	r.transfer.Update(func(t *history.Transfer) { t.Project, t.User = caller.ProjectID, caller.UserID })
	return caller, err
}

// recordReader reads a record, such as registry.Images.Get.
type recordReader func(ctx context.Context, id string) (image.Image, error)

// loadImage returns the image of the path if the caller's project can see it and the rule allows the action.
func (r *request) loadImage(rule string) (image.Image, error) {
	m, err := r.loadVisibleImage()
	if err != nil {
		return m, err
	}
	return m, r.caller.authorize(rule, m)
}

// loadForDownload returns the image of the path if the caller may download its data, on both kinds of node.
func (r *request) loadForDownload() (image.Image, error) { return r.server.images.load(r) }

// loadVisibleImage returns the image of the path if the caller's project can see it. The caller must check a rule.
func (r *request) loadVisibleImage() (image.Image, error) {
	return r.loadVisibleImageFrom(r.server.cfg.Images.Get)
}

func (r *request) loadVisibleImageFrom(get recordReader) (image.Image, error) {
	m, err := r.loadAnyImage(get)
	if err != nil {
		return m, err
	}
	ok, err := r.canSeeImage(m)
	if err != nil {
		return m, err
	}
	if !ok {
		return m, imageNotFound(m.ID)
	}
	return m, nil
}

// loadAnyImage returns the image of the path without checking any permission.
func (r *request) loadAnyImage(get recordReader) (image.Image, error) {
	id, err := r.pathParam("id")
	if err != nil {
		return image.Image{}, err
	}
	if !image.IsID(id) {
		return image.Image{}, imageNotFound(id)
	}
	m, err := get(r.ctx, id)
	if image.KindOf(err) == image.NotFound && err != nil {
		err = imageNotFound(id)
	}
	r.change.noteRecord(m)
	r.imageName = m.Name
	return m, err
}

func imageNotFound(id string) error {
	id = id[:min(len(id), 64)]
	return image.Errorf(image.NotFound, "No image found with ID %s", strings.ToValidUTF8(id, "?"))
}

// canSeeImage reports whether the caller's project can see the image. It reads the members only if they decide.
func (r *request) canSeeImage(m image.Image) (bool, error) {
	if m.VisibleTo(r.caller.ProjectID, r.caller.isAdmin, false) {
		return true, nil
	}
	if !m.VisibleTo(r.caller.ProjectID, r.caller.isAdmin, true) || r.caller.ProjectID == "" {
		return false, nil
	}
	_, err := r.server.cfg.Members.Member(r.ctx, m.ID, r.caller.ProjectID)
	if image.KindOf(err) == image.NotFound && err != nil {
		//mutate:replace TestMemberSeesImageUntilRemoved false => true
		return false, nil
	}
	return err == nil, err
}
