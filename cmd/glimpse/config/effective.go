package config

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"glimpse/backends/file"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
	"glimpse/registry/image"
)

// DefaultSource is the source of a value that nobody has set.
const DefaultSource = "default"

// Setting is a key with the value that is in effect. It contains no secret.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"` // DefaultSource, FILE:LINE, the name of a variable, or --set
}

// noteSource remembers where a key has got its value.
func (c *Config) noteSource(path, source string) {
	if c.sources == nil {
		c.sources = map[string]string{}
	}
	c.sources[path] = source
}

// IsSet reports whether the file, a variable or a flag has set a key.
func (c *Config) IsSet(path string) bool { return c.sources[path] != "" }

// noteLines remembers the lines of the keys in a valid section of the file. The decoder resolves aliases and merged sections.
func (c *Config) noteLines(prefix string, section *yaml.Node, file string) {
	const maxDots = 3 // a deeper section is a part of a value, and an alias can refer to its own section
	var keys map[string]yaml.Node
	if strings.Count(prefix, ".") > maxDots || section.Decode(&keys) != nil {
		return
	}
	for key, value := range keys {
		if value.ShortTag() != "!!null" {
			c.noteSource(prefix+key, fmt.Sprintf("%s:%d", file, value.Line))
			c.noteLines(prefix+key+".", &value, file)
		}
	}
}

// sourcedKey is a key of a certain configuration.
type sourcedKey struct {
	settings.Key
	source string
}

// allKeys also returns the keys of each store, with their defaults.
func (c Config) allKeys() (all []sourcedKey) {
	add := func(prefix string, keys []settings.Key) {
		for _, k := range keys {
			k.Path = prefix + k.Path
			all = append(all, sourcedKey{k, cmp.Or(c.sources[k.Path], DefaultSource)})
		}
	}
	if c.Registry.Upstream != "" {
		c.Registry.URL = secret.Text(c.Registry.Upstream)
	}
	add("", slices.DeleteFunc(settings.Keys(&c), func(k settings.Key) bool { return k.Path == "stores" }))
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		if oc, err := c.DecodeStore(id); err == nil { // a start reports it
			add("stores."+id+".", slices.Concat(settings.Keys(&oc.CommonConfig), settings.Keys(oc.Driver)))
		}
	}
	return all
}

// keysInEffect returns the keys of a node that has started with c, and has last reloaded latest.
func (c Config) keysInEffect(latest Config) []sourcedKey {
	all, reloaded := c.allKeys(), latest.allKeys()
	for i, k := range all {
		j := slices.IndexFunc(reloaded, func(other sourcedKey) bool { return other.Path == k.Path })
		if j >= 0 && c.reloads(k.Key, latest) {
			all[i] = reloaded[j]
		}
	}
	return all
}

// Effective returns the settings of a node that has started with c, and has last reloaded latest.
func (c Config) Effective(latest Config) (all []Setting) {
	for _, k := range c.keysInEffect(latest) {
		all = append(all, Setting{k.Path, describeValue(k.Key), k.source})
	}
	return all
}

// Pending returns the keys of next that are not in effect on such a node, and whether a reload is enough for them.
func (c Config) Pending(latest, next Config) (paths []string, reloadIsEnough bool) {
	differing := func(inEffect []sourcedKey) (paths []string) {
		values := map[string]any{}
		for _, k := range inEffect {
			values[k.Path] = k.Value.Interface()
		}
		for _, k := range next.allKeys() {
			if v, ok := values[k.Path]; ok && !reflect.DeepEqual(v, k.Value.Interface()) {
				paths = append(paths, k.Path)
			}
		}
		if !slices.Equal(slices.Sorted(maps.Keys(c.Stores)), slices.Sorted(maps.Keys(next.Stores))) {
			paths = append(paths, "stores")
		}
		return paths
	}
	return differing(c.keysInEffect(latest)), len(differing(c.keysInEffect(next))) == 0
}

// describeValue relies on the type Secret, which prints as "***".
func describeValue(k settings.Key) string {
	switch v := k.Value.Interface().(type) {
	case secret.Text:
		if k.Path == "registry.url" {
			return describeRegistry(v.Reveal())
		}
		if v == "" {
			return ""
		}
	case file.Mode:
		return fmt.Sprintf("%#o", uint32(v))
	case []image.Rule, []WarmRule:
		return secret.Redact(describeRules(v))
	}
	//mutate:replace TestEffectiveSettingsContainNoSecret secret.Redact( => secret.Redact("") + (
	return secret.Redact(fmt.Sprint(reflect.Indirect(k.Value)))
}

// describeRules returns a list of rules as one line of YAML, with only the conditions that are set.
func describeRules(rules any) string {
	var list yaml.Node
	_ = list.Encode(rules) // rules consist of texts
	list.Style = yaml.FlowStyle
	for _, rule := range list.Content {
		var set []*yaml.Node
		for pair := range slices.Chunk(rule.Content, 2) {
			if pair[1].Value != "" || len(pair[1].Content) > 0 {
				set = append(set, pair...)
			}
		}
		rule.Content = set
	}
	text, _ := yaml.Marshal(&list)
	return strings.TrimSpace(string(text))
}

// describeRegistry shows which database a node uses, unless a part of the password could be mistaken for that.
func describeRegistry(address string) string {
	if strings.HasPrefix(address, "sqlite:") {
		return address
	}
	u, err := url.Parse(address)
	//mutate:replace TestEffectiveSettingsContainNoSecret u.Path+u.RawQuery+u.Fragment => ""
	if err != nil || u.Host == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
		return "***"
	}
	if u.User != nil {
		u.Host = "***@" + u.Host
	}
	return u.Scheme + "://" + u.Host + u.Path
}
