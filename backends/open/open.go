// Package open creates image stores, with decorators for retries and limits. The table storeTypes maps each type of
// store to its driver. Each type has its configuration keys in a file of its own.
package open

import (
	"context"
	"fmt"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/registry/image"
	"glimpse/registry/settings"
)

// Config is the configuration of one store.
type Config struct {
	CommonConfig
	Driver Driver
}

// CommonConfig contains the keys that every type of store has. The package settings explains the tags.
type CommonConfig struct {
	Type        string `yaml:"type"`                       // the type of the store. Each type has further keys
	Description string `yaml:"description"`                // users see this text in /v2/info/stores
	Weight      int    `yaml:"weight" default:"0" min:"0"` // if an image has several copies, the store with the highest weight is read first
	ReadOnly    bool   `yaml:"read_only"`                  // true: the store receives no uploads
	// only the nodes of this zone use the store, and do its work for all other nodes, see docs/sites.md; "": all zones except
	// edge zones
	Zone string `yaml:"zone" rare:"true"`
	// whether the disk cache keeps data of this store. auto: yes, except for this node's own folder, and for a Ceph of its zone
	// with api.show_image_direct_url
	Cache string `yaml:"cache" default:"auto" oneof:"auto|on|off" rare:"true"`
	// raw: store the raw disk of a qcow2 image, so that Ceph can clone it. See
	// docs/stores.md#raw-disks-so-that-guests-are-clones
	StoreAs string `yaml:"store_as" default:"original" oneof:"original|raw"`
	// with store_as: raw, larger disks stay qcow2, because hashing them takes too long; 0: no limit
	RawMaxSize Size `yaml:"raw_max_size" default:"128GiB" rare:"true"`
	// with store_as: raw, only images of the projects with these ids become raw disks; []: all
	RawOwners []string `yaml:"raw_owners" rare:"true"`
	// with store_as: raw, only images with one of these visibilities become raw disks; []: all
	RawVisibilities []string `yaml:"raw_visibilities" oneof:"public|community|shared|private" rare:"true"`
	// with store_as: raw, only images with one of these tags become raw disks; []: all
	RawTags []string `yaml:"raw_tags" rare:"true"`
	// rules for images that get a copy in this store, such as [{visibility: public}]. See
	// docs/stores.md#copies-without-a-command-keep
	Keep []image.Rule `yaml:"keep"`
	// bytes per second for the copies of keep, for all nodes and all stores of a zone together; 0: no limit
	KeepRate Size `yaml:"keep_rate" rare:"true"`

	// how long the node waits for an answer of a file, http, s3 or swift store, and for further data in it; 0s means 30s
	Timeout time.Duration `yaml:"timeout" min:"1ms" max:"1h" rare:"true"`
	Retries int           `yaml:"retries" default:"3" min:"0" max:"100" rare:"true"` // how often the node repeats a failed request
	// bytes per second that this node reads from the store; 0: no limit
	RateLimit Size `yaml:"rate_limit" rare:"true"`
	// the most reads of this node from the store at the same time; 0: no limit
	MaxStreams int64 `yaml:"max_streams" min:"0" rare:"true"`

	// KeepData opens the store with backends.KeepData.
	KeepData bool `yaml:"-"`
	// ChunkSize is the unit of upload buffers. The size of parts is rounded to it. 0: no rounding.
	ChunkSize int64 `yaml:"-"`
	// OnUnavailable receives the changes of circuit breakers, see backends.BreakerConfig, or is nil.
	OnUnavailable func(change int) `yaml:"-"`
}

// Size is a number of bytes.
type Size = settings.Size

// roundPartSize rounds down to whole chunks, but not below least, the minimum of the server.
func (c CommonConfig) roundPartSize(size Size, least int64) int64 {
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

// Driver contains the keys that only one type of store has. Some drivers need further methods:
//
//	IsNodeLocal() bool          if each node has its own data, as in a local folder
//	Check(CommonConfig) error   if Open writes something or contacts a server: serve --check calls it instead of Open
//	Owns, Metadata              for stores of Glance; see these methods of Config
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

// Traits returns the traits of the store's type.
func (c Config) Traits() backends.Traits { return Traits(c.Type) }

// CAFile returns the file with the CAs that the store trusts, and the name of its key. Both may be "".
func (c Config) CAFile() (key, file string) {
	for _, k := range settings.Keys(c.Driver) {
		if k.Path == c.Traits().CAKey {
			return k.Path, k.Value.String()
		}
	}
	return "", ""
}

// IsNodeLocal reports whether only this node can read the images of the store.
func (c Config) IsNodeLocal() bool {
	d, ok := c.Driver.(interface{ IsNodeLocal() bool })
	return ok && d.IsNodeLocal()
}

// Decode decodes the configuration of a store. The error lists all invalid keys.
func Decode(id string, keys map[string]any, d Dirs) (Config, error) {
	c, err := decodeConfig(keys, d)
	if err != nil {
		return Config{}, prefixErrors("stores."+id, err)
	}
	return c, nil
}

func decodeConfig(keys map[string]any, d Dirs) (c Config, err error) {
	kind, _ := keys["type"].(string)
	k, ok := storeTypes[kind]
	if !ok {
		return Config{}, fmt.Errorf("type: %q is not one of %s", kind, strings.Join(Types(), ", "))
	}
	c.Driver = k.newDriver()
	if err := decodeKeys(keys, d, &c.CommonConfig, c.Driver); err != nil {
		return Config{}, err
	}
	return c, c.Driver.Resolve(d)
}

// Metadata returns a function for the metadata of new locations besides the id of the store, or nil. Clients know it
// from Glance.
func (c Config) Metadata() func(backends.Locator) map[string]string {
	if d, ok := c.Driver.(interface {
		Metadata(at backends.Locator) map[string]string
	}); ok {
		return d.Metadata
	}
	return nil
}

// Owns returns a function that recognizes the store's locations among those of its type, or nil. With a single store,
// Glance did not write the id of the store into locations.
func (c Config) Owns() func(backends.Locator) bool {
	if d, ok := c.Driver.(interface {
		Owns() func(backends.Locator) bool
	}); ok {
		return d.Owns()
	}
	return c.Place().Owns(c.Type)
}

// Open opens a store with its decorators.
func Open(ctx context.Context, id string, c Config) (backends.Store, error) {
	s, err := c.Driver.Open(ctx, id, c.CommonConfig)
	if err != nil {
		return nil, fmt.Errorf("stores.%s: %w", id, err)
	}
	//mutate:false cmd/glimpse/node.TestStoresOfTrialKeepData
	if c.KeepData {
		s = backends.KeepData(s)
	}
	// The breaker counts each attempt. A read keeps its place in the stream limit during retries. The drivers have
	// their own timeouts: only they see whether data arrives.
	if storeTypes[c.Type].oneServer {
		s = backends.WithBreaker(s, backends.BreakerConfig{OnUnavailable: c.OnUnavailable})
	}
	s = backends.Retry(s, backends.Retries{Max: c.Retries})
	return backends.Limit(s, backends.Limits{Rate: int64(c.RateLimit), Streams: c.MaxStreams}), nil
}

// Check returns an error if a store can't be opened, without contacting a server. partSize is that of its Caps.
func Check(ctx context.Context, id string, c Config) (partSize int64, err error) {
	if d, ok := c.Driver.(interface{ Check(CommonConfig) error }); ok {
		if err := d.Check(c.CommonConfig); err != nil {
			return 0, fmt.Errorf("stores.%s: %w", id, err)
		}
		return 0, nil
	}
	s, err := c.Driver.Open(ctx, id, c.CommonConfig)
	if err != nil {
		return 0, fmt.Errorf("stores.%s: %w", id, err)
	}
	return s.Caps().PartSize, s.Close()
}
