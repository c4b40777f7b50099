package links

import (
	"slices"
	"time"

	"glimpse/registry/base/secret"
)

// Options are the section links of the configuration.
type Options struct {
	// secrets of at least 32 characters, the same on all nodes. The first one signs links, and all are accepted; []: no links
	Keys []secret.Text `yaml:"keys" reload:"true"`
	// secrets with which Ironic signs temporary URLs of Swift. Each one gives access to all active images; []: no such URLs
	SwiftKeys []secret.Text `yaml:"swift_keys" reload:"true"`
	// a link from Glance's request tempurl is valid for this time
	TempURLLifetime time.Duration `yaml:"temp_url_lifetime" default:"5m" min:"1s" max:"8784h" reload:"true" rare:"true"`
	// the longest time for which a new link is valid
	MaxLifetime time.Duration `yaml:"max_lifetime" default:"24h" min:"1s" max:"8784h" reload:"true"`
}

// minKeyLength prevents that the owner of a link finds the key by trying.
const minKeyLength = 32

// Enabled reports whether the node makes links.
func (o Options) Enabled() bool { return len(o.Keys) > 0 }

// Validate reports each mistake with its key. inFront is true for a node without a database.
func (o Options) Validate(inFront bool, bad func(key, format string, args ...any)) {
	check := func(name string, keys []secret.Text) {
		//mutate:false TestUnsafeKeysAreRefused
		if inFront && len(keys) > 0 {
			bad(name, "a node in front of another Image service can't check an image without a token; remove the keys")
		}
		//mutate:false TestUnsafeKeysAreRefused
		if slices.ContainsFunc(keys, func(k secret.Text) bool { return len(k) < minKeyLength }) {
			bad(name, "each key needs at least %d characters; `openssl rand -hex 32` makes one", minKeyLength)
		}
	}
	check("links.keys", o.Keys)
	check("links.swift_keys", o.SwiftKeys)
	//mutate:false TestUnsafeKeysAreRefused
	if slices.ContainsFunc(o.SwiftKeys, func(k secret.Text) bool { return slices.Contains(o.Keys, k) }) {
		bad("links.swift_keys", "must differ from links.keys, because Ironic knows these keys")
	}
}
