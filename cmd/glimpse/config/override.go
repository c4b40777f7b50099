package config

import (
	"encoding"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"glimpse/backends/open"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/yamlfile"
	"glimpse/registry/sqlstore"

	"go.yaml.in/yaml/v3"
)

// envPrefix is the prefix of all environment variables that change the configuration.
const envPrefix = "GLIMPSE_"

// byPath returns the keys by their paths.
func (c *Config) byPath() map[string]settings.Key {
	all := map[string]settings.Key{}
	for _, k := range settings.Keys(c) {
		all[k.Path] = k
	}
	return all
}

// applyEnv applies variables such as GLIMPSE_LISTEN_API. It refuses unknown ones, except those of container platforms.
func (c *Config) applyEnv(environ []string) error {
	known := map[string]string{}
	for path := range c.byPath() {
		known[envName(path)] = path
	}
	for _, kv := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(name, envPrefix) {
			continue
		}
		path, ok := known[name]
		if !ok {
			path, ok = c.findStoreKey(name)
		}
		if !ok && isServiceLink(name, value) {
			continue
		}
		if !ok {
			return fmt.Errorf("environment: %s is not a known key", name)
		}
		if err := c.set(path, value); err != nil {
			return fmt.Errorf("environment: %s: %w", name, err)
		}
		c.noteSource(path, name)
	}
	return nil
}

func envName(path string) string {
	return envPrefix + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(path))
}

// findStoreKey returns stores.<id>.<key> for a variable, if the configuration has this store.
func (c *Config) findStoreKey(env string) (string, bool) {
	for id := range c.Stores {
		if key, ok := strings.CutPrefix(env, envName("stores."+id)+"_"); ok && key != "" {
			return "stores." + id + "." + strings.ToLower(key), true
		}
	}
	return "", false
}

// HideValues returns the arguments of a command without the values of keys and flags, which may be secrets.
func HideValues(args []string) []string {
	hidden := slices.Clone(args)
	for i, arg := range hidden {
		//mutate:delete TestValuesOfArgumentsAreHidden
		hidden[i] = keyValue.ReplaceAllString(arg, "$1=***")
	}
	return hidden
}

// keyValue matches key=value, also after --set=.
var keyValue = regexp.MustCompile(`(?s)^((?:--set=)?[^=]*)=.*$`)

func (c *Config) applySet(s string) error {
	path, value, ok := strings.Cut(s, "=")
	if !ok {
		return errors.New("--set: use the form key=value") // the text may be a part of a password
	}
	if err := c.set(path, value); err != nil {
		return fmt.Errorf("--set %s: %w", path, err)
	}
	c.noteSource(path, "--set")
	return nil
}

// set changes one key. Errors do not contain the value, because it may be a secret.
func (c *Config) set(path, value string) error {
	if rest, ok := strings.CutPrefix(path, "stores."); ok {
		return c.setStore(rest, value)
	}
	k, ok := c.byPath()[path]
	if !ok {
		return errors.New(describeUnknownKey(path))
	}
	if k.Value.Kind() == reflect.String { // do not decode text: a password may look like YAML
		if checked, ok := k.Value.Addr().Interface().(encoding.TextUnmarshaler); ok {
			return checked.UnmarshalText([]byte(value))
		}
		k.Value.SetString(k.RestoreSwitch(value))
		return nil
	}
	content, err := yamlfile.Parse([]byte(value))
	if err != nil {
		return fmt.Errorf("it must be %s", settings.Form(k.Value.Type()))
	}
	if content == nil { // an empty value changes nothing
		return nil
	}
	return k.Decode(content)
}

func (c *Config) setStore(rest, value string) error {
	id, key, ok := strings.Cut(rest, ".")
	if !ok || id == "" || key == "" {
		return fmt.Errorf("use the form stores.ID.KEY")
	}
	// A password may look like YAML, or contain a "#", after which YAML reads a comment.
	var v any = value
	if n, err := yamlfile.Parse([]byte(value)); err == nil && n != nil && n.HeadComment+n.LineComment+n.FootComment == "" {
		v = keepAsWritten(n)
	}
	if c.Stores == nil {
		c.Stores = map[string]Store{}
	}
	if c.Stores[id] == nil {
		c.Stores[id] = Store{}
	}
	c.Stores[id][key] = v
	return nil
}

// NeedsRestart returns the changed keys that take effect only after a restart. It ignores the keys of stores.
func (c Config) NeedsRestart(next Config) (paths []string) {
	now := c.byPath()
	for _, k := range settings.Keys(&next) {
		changed := !reflect.DeepEqual(k.Value.Interface(), now[k.Path].Value.Interface())
		if k.Path == "registry.url" {
			changed = changed || c.Registry.Upstream != next.Registry.Upstream
		}
		if changed && k.Path != "stores" && !c.reloads(k, next) {
			paths = append(paths, k.Path)
		}
	}
	return paths
}

// reloads reports whether a node that has started with c takes the value of a key from next.
func (c Config) reloads(k settings.Key, next Config) bool {
	switch k.Path {
	case "cache.disk.size":
		return c.Cache.Disk.Size != 0
	case "registry.url":
		return sqlstore.DiffersOnlyInLogin(c.Registry.URL.Reveal(), next.Registry.URL.Reveal())
	}
	return k.Tag.Get("reload") != ""
}

// Keys returns the paths of all keys.
func (c *Config) Keys() (paths []string) {
	for _, k := range settings.Keys(c) {
		paths = append(paths, k.Path)
	}
	return paths
}

// linkName matches variables such as GLIMPSE_API_PORT_9292_TCP_ADDR, which Kubernetes and Docker set for services.
var linkName = regexp.MustCompile(`^GLIMPSE_(?:[A-Z0-9_]+_)?(?:` +
	`SERVICE_(?:HOST|PORT(?:_[A-Z0-9_]+)?)|` +
	`PORT_[0-9]+_(?:TCP|UDP|SCTP)(?:_(?:ADDR|PROTO|PORT|(?:PORT_)?(?:START|END)))?)$`)

// Names such as GLIMPSE_PORT could also be misspelled keys. The form of the value shows that a platform has set them.
var (
	linkPort      = regexp.MustCompile(`^GLIMPSE_(?:[A-Z0-9_]+_)?PORT(?:_(?:START|END))?$`)
	linkAddress   = regexp.MustCompile(`^(?:tcp|udp|sctp)://`)
	linkAlias     = regexp.MustCompile(`^GLIMPSE_(?:[A-Z0-9_]+_)?NAME$`)
	linkContainer = regexp.MustCompile(`^/[^/]+/[^/]+$`)
	linkEnv       = regexp.MustCompile(`^GLIMPSE_(?:API_)?ENV_`)
)

// isServiceLink reports whether a container platform has set the variable to describe a service.
func isServiceLink(name, value string) bool {
	return linkName.MatchString(name) || linkEnv.MatchString(name) ||
		linkPort.MatchString(name) && linkAddress.MatchString(value) ||
		linkAlias.MatchString(name) && linkContainer.MatchString(value)
}

// Describe returns all keys with their values. Secrets, and user and password of URLs, print as "***".
func (c Config) Describe() string {
	var b strings.Builder
	for _, k := range settings.Keys(&c) {
		if k.Path != "stores" {
			fmt.Fprintf(&b, "%s: %v\n", k.Path, k.Value)
		}
	}
	stores := maps.Clone(c.Stores)
	for id, s := range stores {
		stores[id] = maps.Clone(s)
		for key := range s {
			//mutate:replace TestDescriptionContainsNoSecret open.IsSecret(kind, key) => open.IsSecret(kind, key) && false
			if kind, _ := s["type"].(string); open.IsSecret(kind, key) {
				stores[id][key] = secret.Text("")
			}
		}
	}
	text, err := yaml.Marshal(map[string]any{"stores": stores})
	if err != nil {
		text = []byte(err.Error())
	}
	b.Write(text)
	return secret.Redact(b.String())
}
