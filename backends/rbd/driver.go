package rbd

import (
	"glimpse/backends"
	"glimpse/backends/driver"
)

// Driver contains the keys of the type rbd. The driver needs a build with the tag ceph.
type Driver struct {
	Config
}

var _ driver.Checker = (*Driver)(nil)

// Resolve checks the keys. 0 means the default.
func (r *Driver) Resolve(driver.Dirs) (err error) {
	r.Config, err = r.Config.Check()
	return err
}

// Properties returns the same properties as Glance for an rbd store.
func (r *Driver) Properties() map[string]any {
	return map[string]any{"chunk_size": int64(r.ChunkSize), "pool": r.Pool, "thin_provisioning": r.ThinProvisioning}
}

// Place returns the fsid and the pool.
func (r *Driver) Place() driver.Place {
	return driver.Place{Server: r.fsid(), Container: r.Pool}
}

// OwnsAt recognizes the images in the pool of a place.
func (*Driver) OwnsAt(p driver.Place) func(backends.Locator) bool {
	return Owns(p.Server, p.Container)
}
