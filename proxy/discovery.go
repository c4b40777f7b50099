package proxy

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"glimpse/proxy/view"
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
	code, reason := fasthttp.StatusOK, "OK"
	if out := r.server.cfg.OutOfService(); out != "" {
		code, reason = fasthttp.StatusServiceUnavailable, out
	} else if aside := r.server.cfg.StandsAside; aside != nil && r.http.QueryArgs().Has("cluster") && aside() {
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

// Node describes a node of the cluster to clients.
type Node struct {
	ID, Zone string
	API      string // host:port of its Image API; "": unknown
	State    string
	Edge     bool
	RTT      time.Duration // estimated round-trip time from the responding node; 0: unknown
}

// maxNodes limits the list to the nearest nodes.
const maxNodes = 64

// nodeHeader contains the id of the node that responds to a health check.
const nodeHeader = "X-Glimpse-Node"

// listNodes lists the nodes from which a client can download: the responding node, then the
// other ready nodes. Nodes of its own zone come first, and the nearest first.
func listNodes(r *request) error {
	if r.server.cfg.Nodes == nil {
		return errResourceNotFound
	}
	self, others := r.server.cfg.Nodes()
	others = slices.Clone(others)
	slices.SortStableFunc(others, func(a, b Node) int {
		return cmp.Or(cmp.Compare(rankDistance(self, a), rankDistance(self, b)), cmp.Compare(a.RTT, b.RTT))
	})
	list := []map[string]any{}
	for _, n := range others[:min(len(others), maxNodes)] {
		list = append(list, renderNode(n))
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"self": renderNode(self), "nodes": list})
}

// rankDistance sorts nodes of the same zone first, and nodes with an unknown round-trip time last.
func rankDistance(self, n Node) (k int) {
	if n.Zone != self.Zone {
		k += 2
	}
	if n.RTT <= 0 {
		k++
	}
	return k
}

func renderNode(n Node) map[string]any {
	v := map[string]any{"id": n.ID, "zone": n.Zone, "api": n.API, "state": n.State, "edge": n.Edge}
	if n.RTT > 0 {
		v["rtt_ms"] = float64(n.RTT.Microseconds()) / 1000
	}
	return v
}
