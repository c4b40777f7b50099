//go:build ceph

package rbd

import (
	"context"
	"fmt"

	"glimpse/backends"
)

// Identify implements backends.Identifier. The ids of the cluster, the pool and the image survive each renaming.
func (s *Store) Identify(ctx context.Context, at backends.Locator) (backends.Identity, []backends.Container, error) {
	id, err := s.callOnPool(ctx, at, func(h *poolHandle, p imageRef) (string, error) {
		image, err := h.imageID(p.image)
		return fmt.Sprint(h.cluster.fsid, "/", h.pool.GetPoolID(), "/", image), err
	})
	return backends.Identity{ID: id}, nil, err
}
