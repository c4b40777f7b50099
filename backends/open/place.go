package open

import (
	"net/url"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/backends/rbd"
	"glimpse/backends/s3"
	"glimpse/backends/swift"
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
	switch d := c.Driver.(type) {
	case *File:
		return Place{Folders: d.absoluteFolders(), Mounts: d.mounts}
	case *S3:
		return Place{Server: publicPart(d.Endpoint), Container: d.Bucket}
	case *RBD:
		return Place{Server: d.fsid(), Container: d.Pool}
	case *Swift:
		p := Place{Container: d.Container, Seed: d.Seed, PerTenant: d.MultiTenant, Accounts: map[string]string{}}
		accounts, _ := d.readAccounts() // Open returns the same error
		for reference, a := range accounts {
			p.Accounts[reference] = publicPart(a.AuthURL)
		}
		return p
	}
	return Place{}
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
	switch kind {
	case "file":
		return file.Owns(p.Folders...)
	case "s3":
		return s3.Config{Endpoint: p.Server, Bucket: p.Container}.Owns()
	case "rbd":
		return rbd.Owns(p.Server, p.Container)
	case "swift":
		c := swift.Config{Container: p.Container, Seed: p.Seed, MultiTenant: p.PerTenant, Accounts: map[string]swift.Credentials{}}
		for reference, server := range p.Accounts {
			c.Accounts[reference] = swift.Credentials{AuthURL: server}
		}
		return c.Owns
	}
	return nil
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
	if kind == "rbd" && p.Server != "" && o.Server != "" && p.Server != o.Server {
		return false
	}
	return p.Container == o.Container
}
