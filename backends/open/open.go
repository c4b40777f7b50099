// Package open creates image stores, with decorators for retries and limits. The table storeTypes maps each type of
// store to its driver. The package of each store has its configuration keys, in driver.go.
package open

import (
	"context"
	"fmt"
	"strings"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/settings"
)

// Config is the configuration of one store.
type Config struct {
	driver.CommonConfig
	Driver driver.Driver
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
	d, ok := c.Driver.(driver.NodeLocal)
	return ok && d.IsNodeLocal()
}

// Decode decodes the configuration of a store. The error lists all invalid keys.
func Decode(id string, keys map[string]any, d driver.Dirs) (Config, error) {
	c, err := decodeConfig(keys, d)
	if err != nil {
		return Config{}, prefixErrors("stores."+id, err)
	}
	return c, nil
}

func decodeConfig(keys map[string]any, d driver.Dirs) (c Config, err error) {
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
	if d, ok := c.Driver.(driver.MetadataSource); ok {
		return d.Metadata
	}
	return nil
}

// Owns returns a function that recognizes the store's locations among those of its type, or nil. With a single store,
// Glance did not write the id of the store into locations.
func (c Config) Owns() func(backends.Locator) bool {
	if d, ok := c.Driver.(driver.Owner); ok {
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
	fallback := backends.FallbackOf(s)
	//mutate:false cmd/glimpse/node.TestStoresOfTrialKeepData
	if c.KeepData {
		s = backends.KeepData(s)
	}
	s = backends.WithFallback(s, fallback) // the breaker must not see the failures that the width has caused
	// The breaker counts each attempt. A read keeps its place in the stream limit during retries. The drivers have
	// their own timeouts: only they see whether data arrives.
	if storeTypes[c.Type].oneServer {
		s = backends.WithBreaker(s, backends.BreakerConfig{Judge: c.Judge})
	}
	s = backends.Retry(s, backends.Retries{Max: c.Retries, Patience: c.Timeout})
	return backends.Limit(s, backends.Limits{Rate: int64(c.RateLimit), Streams: c.MaxStreams}), nil
}

// Check returns an error if a store can't be opened, without contacting a server. partSize is that of its Caps.
func Check(ctx context.Context, id string, c Config) (partSize int64, err error) {
	if d, ok := c.Driver.(driver.Checker); ok {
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
