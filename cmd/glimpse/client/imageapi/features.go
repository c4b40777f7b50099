package imageapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"glimpse/registry/image"
)

// Features describes the extensions of a service. A Glance has the zero value.
type Features struct {
	Names        []string `json:"features"`
	ImageSizeCap int64    `json:"image_size_cap"` // largest image in bytes; 0: unknown
	// ImportPlugins says whether plugins change images during an import; nil: unknown.
	ImportPlugins *bool `json:"import_plugins"`
}

// ChecksExpectedHash reports whether the service compares files with image.ExpectedHashProperty. A Glance stores the
// property and ignores it.
func (f Features) ChecksExpectedHash() bool {
	return slices.Contains(f.Names, image.ExpectedHashProperty)
}

// ListFeatures fails only if the service does not answer.
func (s *Session) ListFeatures(ctx context.Context) (Features, error) {
	a, err := s.fetchOptional(ctx, "features")
	var f Features
	if json.Unmarshal(a.body, &f) != nil {
		return Features{}, err
	}
	return f, nil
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
