package imageapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
)

// Record contains all attributes of an image as the service sends them.
type Record map[string]any

// Text returns a text attribute, or "" if the image lacks it.
func (r Record) Text(name string) string {
	s, _ := r[name].(string)
	return s
}

// Size returns the size of the data in bytes, or 0 if it is unknown.
func (r Record) Size() int64 {
	n, _ := r["size"].(float64)
	return int64(n)
}

const (
	listPage     = 100     // images per request: with many properties, they still fit into maxResponse
	maxImages    = 1 << 20 // limits the memory for a list
	listAttempts = 3
)

// ShowRecord returns all attributes of an image.
func (s *Session) ShowRecord(ctx context.Context, id string) (r Record, err error) {
	return r, s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: imagePath(id)}, http.StatusOK, &r)
}

// ListRecords returns the images that match the query, in the order of their ids. By default, it returns all.
func (s *Session) ListRecords(ctx context.Context, query url.Values) (list []Record, err error) {
	q := url.Values{"visibility": {"all"}}
	maps.Copy(q, query)
	for _, hidden := range []string{"false", "true"} {
		q.Set("os_hidden", hidden)
		part, err := s.ListImages(ctx, q)
		if err != nil {
			return nil, err
		}
		list = append(list, part...)
	}
	return list, nil
}

// ListImages is like ListRecords with the defaults of the service: it omits hidden images, and community images of others.
func (s *Session) ListImages(ctx context.Context, query url.Values) (list []Record, err error) {
	q := url.Values{"limit": {fmt.Sprint(listPage)}, "sort_key": {"id"}, "sort_dir": {"asc"}}
	maps.Copy(q, query)
	for range listAttempts { // the service refuses the marker if its image was deleted meanwhile
		if list, err = s.listPages(ctx, q); CodeOf(err) != Failed {
			break
		}
	}
	return list, err
}

// listPages does not follow the links in the answers, because Glance omits repeated parameters in them.
func (s *Session) listPages(ctx context.Context, q url.Values) (list []Record, err error) {
	q.Del("marker")
	for markers := map[string]bool{}; ; {
		var page struct {
			Images []Record
			Next   string
		}
		if err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/images?" + q.Encode()}, http.StatusOK, &page); err != nil {
			return nil, err
		}
		list = append(list, page.Images...)
		if page.Next == "" || len(page.Images) == 0 {
			return list, nil
		}
		last := page.Images[len(page.Images)-1].Text("id")
		if markers[last] || len(list) > maxImages { // otherwise, the list would never end
			return nil, Errorf(Unreachable, "the service sends an endless list of images")
		}
		markers[last] = true
		q.Set("marker", last)
	}
}

// Removed is the value with which UpdateImage removes a property.
type Removed struct{}

// UpdateImage sets attributes of an image. current is the record of the image.
func (s *Session) UpdateImage(ctx context.Context, current, attributes Record) error {
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	var patch []operation
	for name, v := range attributes {
		op := "add"
		if _, exists := current[name]; exists {
			op = "replace"
		}
		if _, ok := v.(Removed); ok {
			op, v = "remove", nil
		}
		patch = append(patch, operation{op, "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(name), v})
	}
	return s.callJSON(ctx, request{
		method: "PATCH", base: s.Endpoint, path: imagePath(current.Text("id")), json: patch,
		header: http.Header{"Content-Type": {"application/openstack-images-v2.1-json-patch"}},
	}, http.StatusOK, nil)
}

// DeactivateImage prevents downloads of an image by all users except admins.
func (s *Session) DeactivateImage(ctx context.Context, id string) error {
	return s.callJSON(ctx, request{method: "POST", base: s.Endpoint, path: imagePath(id) + "/actions/deactivate"}, http.StatusNoContent, nil)
}

// ReactivateImage permits downloads of a deactivated image again.
func (s *Session) ReactivateImage(ctx context.Context, id string) error {
	return s.callJSON(ctx, request{method: "POST", base: s.Endpoint, path: imagePath(id) + "/actions/reactivate"}, http.StatusNoContent, nil)
}

// Member is a project that an image is shared with.
type Member struct {
	Project string `json:"member_id"`
	Status  string `json:"status"` // pending, accepted or rejected
}

// ListMembers returns the members of a shared image.
func (s *Session) ListMembers(ctx context.Context, id string) ([]Member, error) {
	var list struct{ Members []Member }
	err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: imagePath(id) + "/members"}, http.StatusOK, &list)
	return list.Members, err
}

// AddMember shares an image with a project. The status is then pending.
func (s *Session) AddMember(ctx context.Context, id, project string) error {
	return s.callJSON(ctx, request{method: "POST", base: s.Endpoint, path: imagePath(id) + "/members", json: map[string]string{"member": project}}, http.StatusOK, nil)
}

// SetMemberStatus accepts or rejects an image. Only admins can do this for other projects.
func (s *Session) SetMemberStatus(ctx context.Context, id string, m Member) error {
	return s.callJSON(ctx, request{method: "PUT", base: s.Endpoint, path: imagePath(id) + "/members/" + url.PathEscape(m.Project), json: map[string]string{"status": m.Status}}, http.StatusOK, nil)
}
