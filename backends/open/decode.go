package open

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/settings"

	"go.yaml.in/yaml/v3"
)

// decodeKeys sets the keys of a store in several sections, with absolute paths. Its error lists all wrong keys.
func decodeKeys(keys map[string]any, d driver.Dirs, sections ...any) error {
	known := map[string]settings.Key{}
	for _, section := range sections {
		settings.SetDefaults(section)
		for _, k := range settings.Keys(section) {
			known[k.Path] = k
		}
	}
	var errs keyErrors
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		k, ok := known[name]
		err := errors.New("not a known key")
		if ok {
			err = setKey(k, keys[name])
		} else if n, _ := keys[name].(*yaml.Node); settings.HideUnknownKey(n) != nil {
			name, err = fmt.Sprint("line ", n.Line), settings.HideUnknownKey(n)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	if len(errs) > 0 {
		return errs
	}
	for _, section := range sections {
		settings.ResolvePaths(section, d.Data, d.Config)
	}
	return nil
}

// setKey sets a key to a value, which is often a *yaml.Node.
func setKey(k settings.Key, value any) error {
	n, ok := value.(*yaml.Node)
	if !ok {
		n = new(yaml.Node)
		if err := n.Encode(value); err != nil {
			return err
		}
	}
	if err := k.Decode(n); err != nil {
		return err
	}
	return k.Check()
}

// keyErrors are the errors of several keys in one section.
type keyErrors []error

func (p keyErrors) Error() string   { return errors.Join(p...).Error() }
func (p keyErrors) Unwrap() []error { return p }

// prefixErrors adds the name of the section to each error.
func prefixErrors(section string, err error) error {
	var all keyErrors
	if !errors.As(err, &all) {
		all = keyErrors{err}
	}
	named := make(keyErrors, len(all))
	for i, p := range all {
		named[i] = fmt.Errorf("%s: %w", section, p)
	}
	return named
}

// UpdateCredentials passes the credentials of a new configuration to a running store.
// Running uploads and downloads continue with them. Files with credentials, such as the
// config_file of Swift, are read again. If the new configuration is invalid, the store keeps
// its credentials.
//
// The result lists the changed keys that need a restart. If running is nil, UpdateCredentials only lists them.
func UpdateCredentials(id string, running backends.Store, old, next map[string]any, d driver.Dirs) (restart []string, err error) {
	c, err := Decode(id, next, d)
	if err != nil {
		return nil, err
	}
	r, ok := c.Driver.(driver.CredentialUpdater)
	var renewed []string
	if ok && reflect.DeepEqual(old["type"], next["type"]) {
		for _, k := range settings.Keys(c.Driver) {
			if k.Tag.Get("reload") != "" {
				renewed = append(renewed, k.Path)
			}
		}
		if running != nil {
			err = r.UpdateCredentials(running)
		}
		if err != nil {
			return nil, fmt.Errorf("stores.%s: %w", id, err)
		}
	}
	all := maps.Clone(old)
	maps.Copy(all, next)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if !slices.Contains(renewed, key) && !sameValue(old[key], next[key]) {
			restart = append(restart, "stores."+id+"."+key)
		}
	}
	return restart, nil
}

// sameValue compares two values from configuration files, without line numbers and comments.
func sameValue(a, b any) bool {
	x, ok := a.(*yaml.Node)
	y, also := b.(*yaml.Node)
	if !ok || !also {
		return reflect.DeepEqual(a, b)
	}
	return x.Kind == y.Kind && x.ShortTag() == y.ShortTag() && x.Value == y.Value &&
		slices.EqualFunc(x.Content, y.Content, func(a, b *yaml.Node) bool { return sameValue(a, b) })
}
