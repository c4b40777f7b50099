package open

import (
	"glimpse/backends"
	"glimpse/backends/rbd"
)

// RBD contains the keys of the type rbd. The driver needs a build with the tag ceph.
type RBD struct {
	rbd.Config
}

// Resolve checks the keys. 0 means the default.
func (r *RBD) Resolve(Dirs) (err error) {
	r.Config, err = r.Config.Check()
	return err
}

// Properties returns the same properties as Glance for an rbd store.
func (r *RBD) Properties() map[string]any {
	return map[string]any{"chunk_size": int64(r.ChunkSize), "pool": r.Pool, "thin_provisioning": r.ThinProvisioning}
}

// Place returns the fsid and the pool.
func (r *RBD) Place() Place {
	return Place{Server: r.fsid(), Container: r.Pool}
}

// OwnsAt recognizes the images in the pool of a place.
func (*RBD) OwnsAt(p Place) func(backends.Locator) bool {
	return rbd.Owns(p.Server, p.Container)
}
