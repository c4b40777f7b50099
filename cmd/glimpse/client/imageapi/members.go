package imageapi

import (
	"context"
	"net/http"
	"net/url"
)

// RemoveMember ends the sharing of an image with a project.
func (s *Session) RemoveMember(ctx context.Context, id, project string) error {
	q := request{method: "DELETE", base: s.Endpoint, path: imagePath(id) + "/members/" + url.PathEscape(project)}
	return s.callJSON(ctx, q, http.StatusNoContent, nil)
}
