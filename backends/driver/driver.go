// Package driver defines what the package of a store implements, so that a configuration can name its type. The package open
// has the table of all types.
package driver

import (
	"context"
	"errors"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"
)

// CommonConfig contains the keys that every type of store has. The package settings explains the tags.
type CommonConfig struct {
	Type        string `yaml:"type"`                       // the type of the store. Each type has further keys
	Description string `yaml:"description"`                // users see this text in /v2/info/stores
	Weight      int    `yaml:"weight" default:"0" min:"0"` // if an image has several copies, the store with the highest weight is read first
	ReadOnly    bool   `yaml:"read_only"`                  // true: the store receives no uploads
	// only the nodes of this zone connect to the store. They read and write it for all other nodes, see docs/sites.md;
	// "": all nodes connect to it, except those in edge zones
	Zone string `yaml:"zone" rare:"true"`
	// whether the disk cache keeps data of this store. auto: yes, with two exceptions. One is this node's own folder.
	// The other is a Ceph store that is not in another zone, if api.show_image_direct_url lets Nova clone its images
	Cache string `yaml:"cache" default:"auto" oneof:"auto|on|off" rare:"true"`
	// raw: store the raw disk of a qcow2 image, so that Ceph can clone it. See
	// docs/ceph.md#store-raw-disks
	StoreAs string `yaml:"store_as" default:"original" oneof:"original|raw"`
	// with store_as: raw, larger disks stay qcow2, because hashing them takes too long; 0: no limit
	RawMaxSize settings.Size `yaml:"raw_max_size" default:"128GiB" rare:"true"`
	// with store_as: raw, only images of the projects with these ids become raw disks; []: all
	RawOwners []string `yaml:"raw_owners" rare:"true"`
	// with store_as: raw, only images with one of these visibilities become raw disks; []: all
	RawVisibilities []string `yaml:"raw_visibilities" oneof:"public|community|shared|private" rare:"true"`
	// with store_as: raw, only images with one of these tags become raw disks; []: all
	RawTags []string `yaml:"raw_tags" rare:"true"`
	// rules for images that get a copy in this store, such as [{visibility: public}]. See
	// docs/store-copies.md#copy-images-automatically
	Keep []image.Rule `yaml:"keep"`
	// bytes per second for the copies of keep, for all nodes and all stores of a zone together; 0: no limit
	KeepRate settings.Size `yaml:"keep_rate" rare:"true"`

	// how long the node waits for an answer of a file, http, s3 or swift store, and for further data in it; 0s means 30s
	Timeout time.Duration `yaml:"timeout" min:"1ms" max:"1h" rare:"true"`
	Retries int           `yaml:"retries" default:"3" min:"0" max:"100" rare:"true"` // how often the node repeats a failed request
	// bytes per second that this node reads from the store; 0: no limit
	RateLimit settings.Size `yaml:"rate_limit" rare:"true"`
	// the most reads of this node from the store at the same time; 0: no limit
	MaxStreams int64 `yaml:"max_streams" min:"0" rare:"true"`

	// KeepData opens the store with backends.KeepData.
	KeepData bool `yaml:"-"`
	// ChunkSize is the unit of upload buffers. The size of parts is rounded to it. 0: no rounding.
	ChunkSize int64 `yaml:"-"`
	// Judge decides whether the server of the store is down. It may be nil.
	Judge backends.Judge `yaml:"-"`
}

// IsLimited reports whether the operator limits the load on the store. A driver then adds no parallel requests.
func (c CommonConfig) IsLimited() bool { return c.RateLimit > 0 || c.MaxStreams > 0 }

// RoundPartSize rounds down to whole chunks, but not below least, the minimum of the server.
func (c CommonConfig) RoundPartSize(size settings.Size, least int64) int64 {
	n := int64(size)
	if c.ChunkSize == 0 || n%c.ChunkSize == 0 {
		return n
	}
	n -= n % c.ChunkSize
	for n < least {
		n += c.ChunkSize
	}
	return n
}

// Driver contains the keys that only one type of store has. Some drivers also implement the interfaces below.
type Driver interface {
	// Resolve returns an error if the configuration is invalid. Paths with the tag is:"file" or is:"data" are already resolved.
	Resolve(d Dirs) error
	// Open opens the store.
	Open(ctx context.Context, id string, c CommonConfig) (backends.Store, error)
	// Properties returns the store's properties for admins of the Image API, with Glance's names.
	Properties() map[string]any
	// Place returns where the store keeps its objects.
	Place() Place
	// OwnsAt returns a function that recognizes the locations of a store at a place, or nil. It must not read the keys of the
	// driver: nodes without the store's configuration call it too.
	OwnsAt(p Place) func(backends.Locator) bool
}

// Dirs are the base folders of relative paths.
type Dirs struct {
	Data   string // files that the node writes
	Config string // files that the configuration mentions
}

// NodeLocal is a Driver with which each node can have its own data, as in a local folder.
type NodeLocal interface {
	IsNodeLocal() bool
}

// Checker is a Driver whose Open writes something or contacts a server. serve --check calls Check instead of Open.
type Checker interface {
	Check(CommonConfig) error
}

// Owner is a Driver that recognizes its locations by more than its Place; see open.Config.Owns.
type Owner interface {
	Owns() func(backends.Locator) bool
}

// MetadataSource is a Driver whose locations have metadata in Glance; see open.Config.Metadata.
type MetadataSource interface {
	Metadata(at backends.Locator) map[string]string
}

// CredentialUpdater is a Driver with running stores that accept new credentials.
type CredentialUpdater interface {
	// UpdateCredentials passes the credentials of this configuration to a running store: the keys with the tag reload.
	UpdateCredentials(running backends.Store) error
}

// CredentialTester is a CredentialUpdater that can test credentials before a store uses them.
type CredentialTester interface {
	CredentialUpdater
	// PrepareCredentials returns two tests: one of the credentials of this configuration, and one of those that the
	// running store uses. After a refusal, they return dial.NoLogin. Both are nil if there is nothing to test.
	PrepareCredentials(running backends.Store) (tryNew, tryOld func(context.Context) error)
}

// ErrOtherStore says that UpdateCredentials got a store of another driver.
var ErrOtherStore = errors.New("the running store is of another type")
