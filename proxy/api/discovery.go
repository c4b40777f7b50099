package api

import (
	"strings"

	"glimpse/proxy/api/view"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

var errResourceNotFound = image.Errorf(image.NotFound, "The resource could not be found.")

// staticDocuments are responses that don't change while the server runs.
type staticDocuments struct {
	versions                  []string
	importMethods             []string
	imageSchema, imagesSchema map[string]any
}

func newStaticDocuments(c Config) staticDocuments {
	schema := view.ImageSchema(c.Limits.DiskFormats, c.Limits.ContainerFormats, c.Properties.Documents())
	if len(c.Properties.Required) > 0 {
		schema["required"] = c.Properties.Required
	}
	methods := importMethods(c)
	return staticDocuments{versions: view.Versions(!c.SingleStore, len(methods) > 0), importMethods: methods, imageSchema: schema, imagesSchema: view.ImagesSchema(schema)}
}

// versions returns the API versions. They depend on the keys for links, which a reload can change.
func (s *Server) versions() []string {
	if s.isMultiStore() && s.cfg.Links().Enabled() {
		return append([]string{view.TempURLVersion}, s.documents.versions...)
	}
	return s.documents.versions
}

// listVersions lists the API versions that this node supports.
func listVersions(code int) handlerFunc {
	return func(r *request) error {
		return r.respondJSON(code, view.VersionsDocument(r.server.versions(), r.publicEndpoint()))
	}
}

// getHealth returns 200 unless an operator has taken the node out of service. A missing database or Keystone must not
// change that: some installations restart a node when this check fails. Load balancers add ?cluster.
func getHealth(r *request) error {
	if r.server.cfg.NodeID != "" {
		r.http.Response.Header.Set(nodeHeader, r.server.cfg.NodeID)
	}
	if d := r.server.cfg.Direct; d != nil && d.IsAside(r.server.cfg.NodeID) {
		r.http.Response.Header.Set("X-Glimpse-Aside", "true") // for clients that choose a node themselves
	}
	code, reason := fasthttp.StatusOK, "OK"
	if out := r.server.cfg.OutOfService(); out != "" {
		code, reason = fasthttp.StatusServiceUnavailable, out
	} else if r.standsAside() {
		code, reason = fasthttp.StatusServiceUnavailable, "STEPPED ASIDE"
	}
	if strings.Contains(r.header("Accept"), "application/json") {
		return r.respondJSON(code, map[string]any{"detailed": false, "reasons": []string{reason}})
	}
	return r.respondText(code, reason)
}

// getLiveness returns 200 while the process works.
func getLiveness(r *request) error { return r.respondText(fasthttp.StatusOK, "ok") }

func (r *request) respondText(code int, body string) error {
	r.http.Response.SetStatusCode(code)
	r.http.Response.Header.SetContentType("text/plain; charset=UTF-8")
	r.http.Response.SetBodyString(body)
	return nil
}

// serveDocument returns the same document for each request.
func serveDocument(v any) handlerFunc {
	return func(r *request) error { return r.respondJSON(fasthttp.StatusOK, v) }
}

// nodeHeader contains the id of the node that responds to a health check.
const nodeHeader = "X-Glimpse-Node"
