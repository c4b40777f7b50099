package open

import (
	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/file"
)

// Place is a driver.Place, with the methods that need the table of types.
type Place driver.Place

// Place returns the place of the store. A web server has none.
func (c Config) Place() Place {
	if c.Driver == nil {
		return Place{}
	}
	return Place(c.Driver.Place())
}

// Owns is Config.Owns for a store of this type at this place.
func (p Place) Owns(kind string) func(backends.Locator) bool {
	k, known := storeTypes[kind]
	if !known {
		return nil
	}
	return k.newDriver().OwnsAt(driver.Place(p))
}

// Metadata is Config.Metadata for a store at this place.
func (p Place) Metadata() func(backends.Locator) map[string]string {
	if len(p.Mounts) == 0 {
		return nil
	}
	return file.MetadataAt(driver.Place(p))
}

// MayEqual reports whether two nodes can mean the same store of this type. Sites can reach one server under different addresses, but
// a Ceph cluster has one fsid.
func (p Place) MayEqual(o Place, kind string) bool {
	if Traits(kind).FSIDKey != "" && p.Server != "" && o.Server != "" && p.Server != o.Server {
		return false
	}
	return p.Container == o.Container
}

// IsFormer returns a function that recognizes the locations in the former places, or nil if there are none.
func (p Place) IsFormer(kind string) func(backends.Locator) bool {
	current := p
	current.Former = nil
	owns, ownsNow := p.Owns(kind), current.Owns(kind)
	if len(p.Former) == 0 || owns == nil {
		return nil
	}
	return func(at backends.Locator) bool { return owns(at) && !ownsNow(at) }
}
