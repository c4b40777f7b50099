package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"time"

	"glimpse/proxy/api/jsonpatch"
	"glimpse/proxy/api/view"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/upstream"
	"glimpse/registry/image"
)

// In front of a Glance, the history looks at maxForwardedJSON bytes of a request and of a record. A change waits
// at most recordTime for that record.
const maxForwardedJSON, recordTime = 128 << 10, 2 * time.Second

// changePath has the groups collection, image id, part of the image, and tag or member.
var changePath = regexp.MustCompile(`(?s)^/v2[.\d]*/(?:(images)|stores/[^/]+)(?:/([^/]+))?(/actions/\w+|/\w+)?/?(.*)$`)

// changeActions names the requests that change a record, on both kinds of node. Uploads and imports are transfers.
var changeActions = map[string]string{
	"POST images": "create", "PATCH images": "update", "DELETE images": "delete",
	"POST images/actions/deactivate": "deactivate", "POST images/actions/reactivate": "reactivate",
	"PUT images/tags": "add_tag", "DELETE images/tags": "remove_tag",
	"POST images/members": "add_member", "PUT images/members": "update_member", "DELETE images/members": "remove_member",
	"POST images/locations": "add_location", "DELETE stores": "remove_location",
}

// change collects what the history needs about a request that changes a record. A nil change collects nothing.
type change struct {
	action, image, member string
	before                map[string]any // the record in the form of the API; nil: unknown
	body                  []byte         // of the request
}

func (r *request) beginChange() {
	if r.http.IsGet() || !r.server.cfg.History.IsOn() {
		return
	}
	decoded, _ := url.PathUnescape(string(r.http.URI().PathOriginal()))
	if m := changePath.FindStringSubmatch(decoded); m != nil {
		if action := changeActions[string(r.http.Method())+" "+cmp.Or(m[1], "stores")+m[3]]; action != "" {
			r.change = &change{action: action, image: m[2], member: m[4]}
		}
	}
}

// noteRecord takes the record before the change. A transaction calls it again, because a cached record can be outdated.
func (c *change) noteRecord(m image.Image) {
	if c != nil {
		c.image, c.before = m.ID, view.Image(m.Clone(), view.Options{})
	}
}

func (c *change) noteBody(part []byte, limit int) {
	if c != nil {
		c.body = append(c.body, part[:min(len(part), limit-len(c.body))]...)
	}
}

// noteRecord reads the record with the caller's token, because nobody can tell the name after a deletion.
// After a failure, the change goes on, and its line has no name.
func (f *forwarding) noteRecord() {
	r := f.request
	works, _ := r.server.cfg.Upstream.Client.Reachable()
	if !works || r.change == nil || !image.IsID(r.change.image) {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, recordTime)
	defer cancel()
	q := upstream.Request{Method: http.MethodGet, Target: "/v2/images/" + r.change.image, Header: f.headers()}
	q.Header.Del("Accept-Encoding")
	q.Header.Del("Content-Type")
	if resp, err := r.server.cfg.Upstream.Forwarder.Forward(ctx, q); err == nil {
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			_ = json.UnmarshalRead(io.LimitReader(resp.Body, maxForwardedJSON), &r.change.before)
		}
	}
}

// recordChange adds a successful change to the history.
func (r *request) recordChange() {
	c, answer := r.change, &r.http.Response.Header
	if c == nil || answer.StatusCode() >= http.StatusMultipleChoices {
		return
	}
	id := cmp.Or(c.image, path.Base(string(answer.Peek("Location"))))
	fields, hasEffect := c.changedFields(r.mediaType())
	if !hasEffect || !image.IsID(id) {
		return
	}
	t := history.Transfer{Image: id, Client: r.server.clientAddress(r.http), RequestID: r.id}
	if r.header(requestIDHeader) != r.id { // the client knows only the id of the answer, which can be that of a Glance
		t.RequestID = string(answer.Peek(requestIDHeader))
	}
	r.caller.nameIn(&t)
	name, _ := c.before["name"].(string)
	if own, _ := c.before["name"].(*string); own != nil {
		name = *own
	}
	r.server.cfg.History.AddChange(t, c.action, name, fields)
}

// noValue is the value of a field whose new content is unknown or absent. It equals no value of a record.
var noValue struct{}

// changedFields returns the new values by the names of their fields. A body that the node can't read gives no fields.
func (c *change) changedFields(mediaType string) (fields map[string]any, hasEffect bool) {
	var document any
	if checkJSON(c.body) == nil {
		_ = json.Unmarshal(c.body, &document)
	}
	object, _ := document.(map[string]any)
	fields = map[string]any{}
	switch c.action {
	case "add_member":
		return map[string]any{"member": object["member"]}, true
	case "update_member":
		return map[string]any{"member": c.member, "status": object["status"]}, true
	case "remove_member":
		return map[string]any{"member": c.member}, true
	case "add_tag", "remove_tag":
		fields["tags"] = noValue
	case "add_location", "remove_location":
		fields["locations"] = noValue
	case "deactivate":
		fields["status"] = string(image.Deactivated)
	case "reactivate":
		fields["status"] = string(image.Active)
	case "create":
		fields = object
	case "update":
		operations, err := jsonpatch.Parse(mediaType, document)
		if err == nil && len(operations) == 0 {
			return nil, false
		}
		for _, op := range operations {
			if fields[op.Path[0]] = op.Value; op.Kind == jsonpatch.Remove {
				fields[op.Path[0]] = noValue
			}
		}
	}
	requested := len(fields)
	maps.DeleteFunc(fields, c.hadValue)
	for _, ignored := range append([]string{"stores"}, ignoredInCreate...) {
		delete(fields, ignored)
	}
	//mutate:false cmd/glimpse/commands.TestBothKindsOfNodeTellWhoHasChangedAnImage
	if fields["member"] != nil { // a custom property with this name
		fields["member"] = noValue
	}
	return fields, requested == 0 || len(fields) > 0 || c.action == "create"
}

// hadValue reports whether a request only repeats a value. Some clients send all fields with each update.
func (c *change) hadValue(field string, value any) bool {
	former, existed := c.before[field]
	a, _ := encodeJSON(former)
	b, err := encodeJSON(value)
	return existed && err == nil && bytes.Equal(a, b)
}
