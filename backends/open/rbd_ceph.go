//go:build ceph

package open

import (
	"context"

	"glimpse/backends"
	"glimpse/backends/rbd"
)

// Open opens the store.
func (r *RBD) Open(context.Context, string, CommonConfig) (backends.Store, error) {
	return rbd.Open(r.Config)
}

// Check returns nil: Open contacts no monitor, and Resolve has checked the keys.
func (r *RBD) Check(CommonConfig) error { return nil }

// Owns recognizes the images in the store's pool.
func (r *RBD) Owns() func(backends.Locator) bool { return r.Config.Owns() }

func (r *RBD) fsid() string { return r.FSID() }

func (r *RBD) updateCredentials(running backends.Store) error {
	s, ok := backends.As[interface{ Reconnect() error }](running)
	if !ok {
		return errOtherStore
	}
	return s.Reconnect()
}
