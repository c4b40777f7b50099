package driver

import "net/url"

// Place says where a store keeps its objects, so that nodes without the store's configuration recognize its locations.
// Databases keep it as JSON. It contains no credentials.
type Place struct {
	Server    string            `json:"server,omitempty"`    // endpoint of S3, or fsid of Ceph
	Container string            `json:"container,omitempty"` // bucket, pool or container
	Folders   []string          `json:"folders,omitempty"`
	Former    []string          `json:"former,omitempty"` // folders, buckets or containers with older images
	Mounts    []Mount           `json:"mounts,omitempty"`
	Accounts  map[string]string `json:"accounts,omitempty"` // servers of Swift's logins, by reference
	Seed      int               `json:"seed,omitempty"`
	PerTenant bool              `json:"per_tenant,omitempty"` // the store writes with the token of the user
}

// Mount is an entry of Glance's filesystem_store_metadata_file, for clients that mount the same folder.
type Mount map[string]string

// PublicPart returns a URL without credentials and query.
func PublicPart(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}
