package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/bounded"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/yamlfile"
	"glimpse/registry/sqlstore"
)

// maxFileSize limits the memory for a wrong or damaged configuration file.
const maxFileSize = 1 << 20

// StandardInput is the path of a file that comes from standard input. Its relative paths begin at the current folder.
const StandardInput = "/dev/stdin"

// Store contains the keys of one image store. Only its driver knows their types: 0640 can be a number, a file mode or a
// password. So only texts and booleans are decoded; other values stay *yaml.Node.
type Store map[string]any

// UnmarshalYAML reads the keys and keeps the text of their values.
func (s *Store) UnmarshalYAML(n *yaml.Node) error {
	var keys map[string]yaml.Node
	if err := n.Decode(&keys); err != nil {
		return err
	}
	*s = make(Store, len(keys))
	for k, v := range keys {
		(*s)[k] = keepAsWritten(&v)
	}
	return nil
}

func keepAsWritten(n *yaml.Node) any {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	var v any
	if err := n.Decode(&v); err != nil {
		return n // the driver reports the error
	}
	switch v.(type) {
	case string, bool:
		return v
	}
	return n
}

// Load returns the configuration of a node. It reads the file, unless its name is "". Variables such as
// GLIMPSE_LISTEN_API=value replace values of the file, and elements of sets such as listen.api=value replace both.
func Load(file string, environ, sets []string) (Config, error) {
	c := Default()
	if file != "" {
		if err := c.readFile(file); err != nil {
			return Config{}, err
		}
	}
	if err := c.applyEnv(environ); err != nil {
		return Config{}, err
	}
	for _, s := range sets {
		if err := c.applySet(s); err != nil {
			return Config{}, err
		}
	}
	if err := c.complete(); err != nil {
		return Config{}, err
	}
	return c, nil
}

// Parse returns the configuration in a text for this file, which need not exist, also if it returns an error.
func Parse(text []byte, file string) (Config, error) {
	c := Default()
	err := c.decode(text, file)
	if err == nil {
		c.File, err = filepath.Abs(file)
	}
	if err == nil {
		err = c.complete()
	}
	return c, err
}

func (c *Config) warn(cause, remedy string) {
	c.Warnings = append(c.Warnings, advice.Advice{Cause: cause, Remedy: remedy})
}

// complete restores protections without a value, makes all paths absolute and checks the result.
func (c *Config) complete() error {
	for _, k := range settings.Keys(c) {
		if k.KeepProtection() {
			c.warn(fmt.Sprintf("%s has no value, so it has its default %s",
				k.Path, k.Tag.Get("default")), "write [] for the empty list, or remove the key")
		}
	}
	c.warnOfHostsAndProxies()
	c.resolvePaths()
	c.Cluster.Advertise.addBrackets()
	return c.validate()
}

func (c *Config) readFile(file string) error {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("configuration: %w: run the command as root, or as a member of the file's group", err)
	}
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	defer f.Close()
	b, err := bounded.ReadAll(f, maxFileSize)
	if errors.Is(err, bounded.ErrTooLarge) {
		return fmt.Errorf("configuration %s: larger than %d bytes", file, maxFileSize)
	}
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	if err := c.decode(b, file); err != nil {
		return fmt.Errorf("configuration %s: %w", file, err)
	}
	c.File, err = filepath.Abs(file)
	return err
}

// decode applies a YAML file. The stores of the file replace the default store.
func (c *Config) decode(b []byte, file string) error {
	content, err := yamlfile.Parse(b)
	if content == nil {
		return err
	}
	if err := errors.Join(err, c.checkKeys(content)); err != nil {
		return err
	}
	if err := content.Decode(c); err != nil {
		return err
	}
	c.noteLines("", content, filepath.Base(file))
	return nil
}

// resolvePaths makes all paths absolute. Data is relative to data_dir, and the rest to the configuration file.
func (c *Config) resolvePaths() {
	if abs, err := filepath.Abs(c.DataDir); err == nil {
		c.DataDir = abs
	}
	c.useUpstream()
	settings.ResolvePaths(c, c.DataDir, c.FilesDir())
	if path, ok := c.OpsSocket(); ok {
		c.Listen.Ops = unixPrefix + settings.ResolvePath(c.DataDir, path)
	}
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		c.Registry.URL = secret.Text("sqlite:" + settings.ResolvePath(c.DataDir, path))
	}
}

// DefaultPolicyPaths returns the default policy file and directories. They may be missing.
func (c *Config) DefaultPolicyPaths() (paths []string) {
	auth := Default().Auth
	for _, path := range append(auth.PolicyDirs, auth.PolicyFile) {
		paths = append(paths, settings.ResolvePath(c.FilesDir(), path))
	}
	return paths
}

// DecodeStore returns the settings of the store with this id.
func (c *Config) DecodeStore(id string) (open.Config, error) {
	return open.Decode(id, c.Stores[id], driver.Dirs{Data: c.DataDir, Config: c.FilesDir()})
}

// FilesDir returns the folder for relative paths of configuration files.
func (c *Config) FilesDir() string {
	if c.File == "" {
		return c.DataDir
	}
	if c.File == StandardInput {
		dir, _ := os.Getwd() // "": the paths stay relative
		return dir
	}
	return filepath.Dir(c.File)
}

// checkKeys reports every invalid key and value of a file, and describes the valid values. The errors of the YAML package
// contain names of Go types instead of keys.
func (c *Config) checkKeys(content *yaml.Node) error {
	e := keyChecker{config: c, keys: c.byPath()}
	e.checkSection("", content)
	return errors.Join(e.errs...)
}

type keyChecker struct {
	config *Config
	keys   map[string]settings.Key
	errs   []error
}

func (e *keyChecker) addError(n *yaml.Node, path, format string, args ...any) {
	e.errs = append(e.errs, fmt.Errorf("line %d: %s: "+format, append([]any{n.Line, cmp.Or(strings.TrimSuffix(path, "."), "the file")}, args...)...))
}

// checkSection checks the keys below a prefix, which is "" or ends in a dot.
func (e *keyChecker) checkSection(prefix string, n *yaml.Node) {
	e.forEachKey(prefix, n, func(path string, key, value *yaml.Node) {
		switch k, ok := e.keys[path]; {
		case path == "stores":
			e.config.Stores = nil // the stores of the file replace the default store
			e.forEachKey("stores.", value, func(store string, _, keys *yaml.Node) {
				e.forEachKey(store+".", keys, func(string, *yaml.Node, *yaml.Node) {}) // the store drivers check the types of these values
			})
		case ok:
			k.Value = reflect.New(k.Value.Type()).Elem()
			if err := k.Decode(value); err != nil {
				e.addError(value, path, "%w", err)
			}
		case e.hasSection(path):
			e.checkSection(path+".", value)
		case settings.HideUnknownKey(value) != nil:
			e.addError(key, prefix, "%w", settings.HideUnknownKey(value))
		case key.Value != "<<": // the key merges another section; the YAML package checks it
			e.addError(key, path, "%s", describeUnknownKey(path))
		}
	})
}

// forEachKey calls fn for each key of a section with its path.
func (e *keyChecker) forEachKey(prefix string, n *yaml.Node, fn func(path string, key, value *yaml.Node)) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		return // an empty section keeps the default values
	}
	if n.Kind != yaml.MappingNode {
		e.addError(n, prefix, "it must be a section with keys of its own")
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		fn(prefix+n.Content[i].Value, n.Content[i], n.Content[i+1])
	}
}

func (e *keyChecker) hasSection(path string) bool {
	for leaf := range e.keys {
		if strings.HasPrefix(leaf, path+".") {
			return true
		}
	}
	return false
}
