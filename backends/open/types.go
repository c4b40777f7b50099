package open

import (
	"maps"
	"reflect"
	"slices"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/file"
	"glimpse/backends/rbd"
	"glimpse/backends/s3"
	"glimpse/backends/swift"
	"glimpse/backends/web"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
)

// storeType describes a type of store.
type storeType struct {
	schemes []string // schemes of its location URLs
	// userSchemes are the schemes that users may add as locations. A new type has none until
	// its driver is safe for URLs from users: see TestUserLocationsReachNoLocalServer.
	userSchemes []string
	// credentials is true if the location URLs contain credentials.
	credentials bool
	newDriver   func() driver.Driver
	// oneServer gives the store a circuit breaker: all objects are on one server.
	oneServer bool
	traits    backends.Traits
}

// storeTypes maps the names of the types to their drivers.
var storeTypes = map[string]storeType{
	"file": {
		newDriver: func() driver.Driver { return &file.Driver{} },
		schemes:   []string{"file", "filesystem"},
		traits:    backends.Traits{Folder: true, PublicNames: true, FormerKey: "former_paths"},
	},
	"http": {
		newDriver:   func() driver.Driver { return &web.Driver{} },
		schemes:     []string{"http", "https"},
		userSchemes: []string{"http", "https"},
		traits:      backends.Traits{ReadOnly: true, Anonymous: true, CAKey: "ca_file"},
	},
	"s3": {
		newDriver:   func() driver.Driver { return &s3.Driver{} },
		schemes:     []string{"s3", "s3+http", "s3+https"},
		userSchemes: []string{"s3", "s3+http", "s3+https"},
		credentials: true,
		oneServer:   true,
		traits: backends.Traits{
			FormerCredentials: true, ContainerKey: "bucket", FormerKey: "former_buckets", CAKey: "cacert",
		},
	},
	"rbd": {
		newDriver:   func() driver.Driver { return &rbd.Driver{} },
		schemes:     []string{"rbd"},
		userSchemes: []string{"rbd"},
		oneServer:   true,
		traits:      backends.Traits{PublicNames: true, Clones: true, ContainerKey: "pool", FSIDKey: "conf"},
	},
	"swift": {
		newDriver:   func() driver.Driver { return &swift.Driver{} },
		schemes:     []string{"swift", "swift+http", "swift+https", "swift+config"},
		userSchemes: []string{"swift", "swift+http", "swift+https"},
		credentials: true,
		oneServer:   true,
		// Swift can't rename, and the sweeper would take the segments of a copied manifest for unfinished.
		traits: backends.Traits{
			PublicNames: true, NoRename: true, FormerCredentials: true,
			ContainerKey: "container", FormerKey: "former_containers", CAKey: "cacert",
		},
	},
}

// Types returns the names of all types.
func Types() []string { return slices.Sorted(maps.Keys(storeTypes)) }

// Schemes returns the schemes of a type's location URLs.
func Schemes(kind string) []string { return storeTypes[kind].schemes }

// IsSecret reports whether the value of a key is confidential. It is true for all keys of an unknown type.
func IsSecret(kind, key string) bool {
	k, known := storeTypes[kind]
	if !known {
		return true
	}
	return slices.ContainsFunc(settings.Keys(k.newDriver()), func(k settings.Key) bool {
		return k.Path == key && k.Value.Type() == reflect.TypeFor[secret.Text]()
	})
}

// HoldsCredentials reports whether the location URLs of a type contain credentials.
func HoldsCredentials(kind string) bool { return storeTypes[kind].credentials }

// UserSchemes returns the schemes of a type that users may add as locations.
func UserSchemes(kind string) []string { return storeTypes[kind].userSchemes }

// Traits returns the traits of a type. A type of a later version has none.
func Traits(kind string) backends.Traits { return storeTypes[kind].traits }
