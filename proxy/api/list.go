package api

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"net/url"
	"sync"
	"time"

	"glimpse/proxy/access/policy"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// Limits of the lists that wait until others end. One project may have half of them.
const (
	maxWaitingLists = 256
	maxListWait     = 10 * time.Second
)

var errTooManyLists = image.Errorf(image.Unavailable, "Too many image lists are running. Try again later.")

// listing is a request for a page of images.
type listing struct {
	request *request
	queries sync.WaitGroup // running queries; they may outlive the request
}

// listImages returns one page of images.
func listImages(r *request) error {
	project := policy.OrNone(r.caller.ProjectID) // callers without a project share the slots of one: Slots does not limit ""
	if err := r.caller.checkPolicyOnTarget("get_images", policy.Attributes{"project_id": project}); err != nil {
		return err
	}
	values := image.ParseQuery(string(r.http.URI().QueryString()))
	q, err := parseQuery(values, r.server.cfg.LimitParamDefault, r.server.cfg.APILimitMax)
	if err != nil {
		return err
	}
	q.Project, q.Admin, q.MaxBytes = r.caller.ProjectID, r.caller.isAdmin, maxPageSize
	wait, cancel := context.WithTimeout(r.ctx, maxListWait)
	defer cancel()
	if !r.server.lists.Wait(wait, project, maxWaitingLists) {
		return errTooManyLists
	}
	l := &listing{request: r}
	defer r.server.running.Go(func() { l.queries.Wait(); r.server.lists.Release(project) })
	page, marker, err := l.readableImages(q)
	if err != nil {
		return err
	}
	body := r.newJSONBuffer()
	if err := l.writePage(body, values, page, marker); err != nil {
		body.Close()
		return err
	}
	r.respondBuffer(fasthttp.StatusOK, body)
	return nil
}

// maxPageSize is the size in bytes at which a page ends: an image may have megabytes of properties, but few have.
const maxPageSize = 4 << 20

// writePage writes images until the page has its maximum size. marker begins the next page;
// it is "" after the last page. values are the parameters of the request.
func (l *listing) writePage(w io.Writer, values url.Values, page []image.Image, marker string) error {
	values.Del("marker")
	e := jsontext.NewEncoder(w, jsontext.EscapeForHTML(false))
	if err := writeTokens(e, jsontext.BeginObject, jsontext.String("first"), jsontext.String(pageLink("/v2/images", values)), jsontext.String("images"), jsontext.BeginArray); err != nil {
		return err
	}
	for i, m := range page {
		if e.OutputOffset() >= maxPageSize {
			marker = page[i-1].ID
			break
		}
		if err := json.MarshalEncode(e, l.request.renderImage(m), json.Deterministic(true)); err != nil {
			return err
		}
	}
	end := []jsontext.Token{jsontext.EndArray}
	if marker != "" {
		values.Set("marker", marker)
		end = append(end, jsontext.String("next"), jsontext.String(pageLink("/v2/images", values)))
	}
	return writeTokens(e, append(end, jsontext.String("schema"), jsontext.String("/v2/schemas/images"), jsontext.EndObject)...)
}

func writeTokens(e *jsontext.Encoder, tokens ...jsontext.Token) error {
	for _, t := range tokens {
		if err := e.WriteToken(t); err != nil {
			return err
		}
	}
	return nil
}

// maxListQueries limits the registry queries of one list request.
const maxListQueries = 20

// readableImages returns a page of the images that the rule get_image allows, and the marker of the next one ("" at
// the end). Forbidden images don't make it shorter until maxListQueries. The client then continues the search.
func (l *listing) readableImages(q registry.Query) (page []image.Image, marker string, err error) {
	r := l.request
	//mutate:false TestProtectedPropertiesByRole
	if r.caller.filtersHiddenProperty(q) {
		return nil, "", nil
	}
	// Another spelling of a name must not find a protected property.
	//mutate:delete TestListFindsProtectedPropertiesByExactName
	q.ExactNames = r.caller.policy.ProtectsProperties()
	limit := q.Limit
	for range maxListQueries {
		found, err := l.queryImages(q)
		if err != nil {
			return nil, "", err
		}
		for i, m := range found {
			if !r.caller.allowsTarget("get_image", r.caller.policyTarget(&found[i])) {
				continue
			}
			if page = append(page, m); len(page) == limit {
				return page, m.ID, nil
			}
		}
		if !q.IsFull(found) {
			return page, "", nil
		}
		q.Marker = found[len(found)-1].ID
		if q.IsFull(page) { // the page has its maximum size in bytes
			break
		}
	}
	return page, q.Marker, nil
}

// queryImages runs a query, and stops waiting when the client disconnects. The query continues and keeps its slot in
// Server.lists: a database does not notice the closed connection, and abandoned queries would pile up.
func (l *listing) queryImages(q registry.Query) ([]image.Image, error) {
	r := l.request
	done := make(chan struct{})
	ctx, cancel := context.WithTimeout(r.server.ctx, metadataTimeout)
	var found []image.Image
	var failed error
	l.queries.Go(func() {
		defer cancel()
		defer close(done)
		found, failed = r.server.cfg.Images.List(ctx, q)
	})
	select {
	case <-done:
		return found, failed
	case <-r.ctx.Done():
		return nil, image.Wrap(image.Unavailable, r.ctx.Err(), "The image registry did not answer in time.")
	}
}

// pageLink returns the path of a page. Clients use it unchanged.
func pageLink(path string, values url.Values) string {
	if len(values) == 0 {
		return path
	}
	return path + "?" + values.Encode()
}
