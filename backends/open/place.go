package open

import (
	"net/url"

	"glimpse/backends"
)

// Place says where a store keeps its objects, so that nodes without the store's configuration recognize its locations.
// Databases keep it as JSON. It contains no credentials.
type Place struct {
	Server    string            `json:"server,omitempty"`    // endpoint of S3, or fsid of Ceph
	Container string            `json:"container,omitempty"` // bucket, pool or container
	Folders   []string          `json:"folders,omitempty"`
	Mounts    []mount           `json:"mounts,omitempty"`
	Accounts  map[string]string `json:"accounts,omitempty"` // servers of Swift's logins, by reference
	Seed      int               `json:"seed,omitempty"`
	PerTenant bool              `json:"per_tenant,omitempty"` // the store writes with the token of the user
}

// Place returns the place of the store. A web server has none.
func (c Config) Place() Place {
	if c.Driver == nil {
		return Place{}
	}
	return c.Driver.Place()
}

// publicPart returns a URL without credentials and query.
func publicPart(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// Owns is Config.Owns for a store of this type at this place.
func (p Place) Owns(kind string) func(backends.Locator) bool {
	k, known := storeTypes[kind]
	if !known {
		return nil
	}
	return k.newDriver().OwnsAt(p)
}

// Metadata is Config.Metadata for a store at this place.
func (p Place) Metadata() func(backends.Locator) map[string]string {
	if len(p.Mounts) == 0 {
		return nil
	}
	return (&File{mounts: p.Mounts}).Metadata
}

// MayEqual reports whether two nodes can mean the same store of this type. Sites can reach one server under different addresses, but
// a Ceph cluster has one fsid.
func (p Place) MayEqual(o Place, kind string) bool {
	if Traits(kind).FSIDKey != "" && p.Server != "" && o.Server != "" && p.Server != o.Server {
		return false
	}
	return p.Container == o.Container
}
