package imageapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"glimpse/registry/image"
)

// ChecksExpectedHash reports whether the service compares files with image.ExpectedHashProperty. A Glance stores the
// property and ignores it.
func (s *Session) ChecksExpectedHash(ctx context.Context) (bool, error) {
	a, err := s.fetch(ctx, request{method: "GET", base: s.Endpoint, path: "/glimpse/v1/features"}, http.StatusOK)
	if a.status == 0 {
		return false, err
	}
	var answer struct{ Features []string }
	return err == nil && json.Unmarshal(a.body, &answer) == nil && slices.Contains(answer.Features, image.ExpectedHashProperty), nil
}

// RemoveExpectedHash removes image.ExpectedHashProperty from an image that has it.
func (s *Session) RemoveExpectedHash(ctx context.Context, id string) error {
	return s.callJSON(ctx, request{
		method: "PATCH", base: s.Endpoint, path: imagePath(id),
		json:   []map[string]string{{"op": "remove", "path": "/" + image.ExpectedHashProperty}},
		header: http.Header{"Content-Type": {"application/openstack-images-v2.1-json-patch"}},
	}, http.StatusOK, nil)
}

// IsAnonymous reports whether the session sends no token.
func (s *Session) IsAnonymous() bool { return s.currentToken() == "" }

// DownloadError adds a code to an error of package fetch. It returns nil for nil.
func DownloadError(err error) error {
	known, ok := errors.AsType[*image.Error](err)
	switch {
	case !ok:
		return err
	case known.Kind == image.Unavailable:
		return Wrap(Unreachable, err, "the download failed")
	}
	return Wrap(Failed, err, "the download failed")
}
