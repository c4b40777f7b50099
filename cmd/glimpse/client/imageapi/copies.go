package imageapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
	tokens3 "github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
)

// CreateRecord is like CreateImage, but returns all attributes.
func (s *Session) CreateRecord(ctx context.Context, attributes Record) (r Record, err error) {
	q := request{method: "POST", base: s.Endpoint, path: "/v2/images", json: attributes}
	return r, s.callJSON(ctx, q, http.StatusCreated, &r)
}

// SampleRecords returns the first page of a list.
func (s *Session) SampleRecords(ctx context.Context, query url.Values) ([]Record, error) {
	var page struct{ Images []Record }
	q := request{method: "GET", base: s.Endpoint, path: "/v2/images?" + query.Encode()}
	err := s.callJSON(ctx, q, http.StatusOK, &page)
	return page.Images, err
}

// SeesAllImages reports whether the service proves that it treats the login as an admin. The role alone is no proof,
// because the policy defines the admins. Access to the tasks alone is none, because some clouds give it to all users.
func (s *Session) SeesAllImages(ctx context.Context) (bool, error) {
	//mutate:true cmd/glimpse/commands.TestSyncDeletesOnlyWhatTheLoginWouldSee
	if s.hasAdminRole || s.IsAnonymous() {
		var list struct{ Tasks []Task }
		q := request{method: "GET", base: s.Endpoint, path: "/v2/tasks?limit=1"}
		if err := s.callJSON(ctx, q, http.StatusOK, &list); err == nil || unlessRefused(err) != nil {
			return err == nil, err
		}
	}
	// Only admins see the private images of another project.
	list, err := s.SampleRecords(ctx, url.Values{"visibility": {"private"}, "limit": {fmt.Sprint(listPage)}})
	owners := map[string]bool{s.ProjectID: true}
	for _, m := range list {
		if m.Text("visibility") == "private" {
			owners[m.Text("owner")] = true
		}
	}
	delete(owners, "") // everybody sees an image without an owner
	return len(owners) > 1, unlessRefused(err)
}

func hasAdminRole(result gophercloud.AuthResult) bool {
	r, ok := result.(interface {
		ExtractRoles() ([]tokens3.Role, error)
	})
	if !ok {
		return false
	}
	roles, err := r.ExtractRoles()
	isAdmin := func(r tokens3.Role) bool { return strings.EqualFold(r.Name, "admin") }
	return err == nil && slices.ContainsFunc(roles, isAdmin)
}
