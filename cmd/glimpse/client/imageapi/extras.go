package imageapi

import (
	"context"
	"crypto/sha1"
	"fmt"
	"net/http"
	"net/url"
)

// CachedOn returns the URLs of the nodes that have the complete image together. The result is nil if the service has
// no such list, or if the user may not see it.
func (s *Session) CachedOn(ctx context.Context, id string) (*[]string, error) {
	nodes := []string{}
	err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/cache/nodes/" + url.PathEscape(id)}, http.StatusOK, &nodes)
	if err != nil {
		return nil, unlessRefused(err)
	}
	return &nodes, nil
}

// BootsAtOnce sends the request with which glimpse mount finds a disk. The result is nil if the service offers no disks.
func (s *Session) BootsAtOnce(ctx context.Context, id string) (*bool, error) {
	if serves, err := s.ServesDisks(ctx, s.Endpoint); !serves {
		return nil, unlessRefused(err)
	}
	// Without the parameter, a node in front of a Glance would begin to copy the whole image.
	path := fmt.Sprintf("%s%x?copy=false", disksPath, sha1.Sum([]byte(id)))
	err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: path}, http.StatusOK, nil)
	if err != nil && CodeOf(err) != NotFound && !IsConflict(err) {
		return nil, unlessRefused(err)
	}
	return new(err == nil), nil
}

// unlessRefused returns nil for the answer of a service that lacks a route, or forbids it.
func unlessRefused(err error) error {
	if StatusOf(err) != 0 && CodeOf(err) != Unreachable {
		return nil
	}
	return err
}
