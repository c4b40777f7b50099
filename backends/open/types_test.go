package open

import (
	"maps"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/bench/testkit"
	"glimpse/registry/base/settings"
)

// The configuration of a new type comes from the tags example, and from sampleConfigs if those are not enough.
func TestEachTypeHasTheTraitsOfItsDriver(t *testing.T) {
	for name, k := range storeTypes {
		t.Run(name, func(t *testing.T) {
			keys, declared := map[string]any{"type": name}, map[string]settings.Key{}
			for _, key := range settings.Keys(k.newDriver()) {
				declared[key.Path] = key
				if example := key.Tag.Get("example"); example != "" && len(sampleConfigs[name]) == 0 {
					keys[key.Path] = example
				}
				if strings.HasPrefix(key.Path, "ca") && key.Tag.Get("is") == "file" && key.Path != k.traits.CAKey {
					t.Errorf("set CAKey to %s, or nobody warns when these CAs expire", key.Path)
				}
			}
			if _, has := declared["location_credentials"]; k.traits.FormerCredentials && !has {
				t.Error("FormerCredentials needs the key location_credentials")
			}
			maps.Copy(keys, sampleConfigs[name])
			checkNamedKeys(t, k.traits, maps.Clone(keys))
			if name != "rbd" { // it needs librbd and the files of a cluster
				checkOpenStore(t, k.traits, keys)
			}
		})
	}
}

// checkNamedKeys sets the keys that the traits name, and expects their values where other packages read them.
func checkNamedKeys(t *testing.T, traits backends.Traits, keys map[string]any) {
	values := map[string]string{traits.ContainerKey: "chosen", traits.CAKey: "/no/ca.pem", traits.FSIDKey: "/no/ceph.conf"}
	delete(values, "")
	for key, v := range values {
		keys[key] = v
	}
	c, err := Decode("x", keys, driver.Dirs{})
	testkit.Must(t, err)
	if key, file := c.CAFile(); key != traits.CAKey || file != values[key] {
		t.Errorf("CAKey is %q, but the key %q has the file %q", traits.CAKey, key, file)
	}
	p := c.Place()
	if p.Container != values[traits.ContainerKey] || (len(p.Folders) > 0) != traits.Folder {
		t.Errorf("ContainerKey or Folder does not match the place %+v", p)
	}
	if !traits.ReadOnly && (p.Owns(c.Type) == nil || c.Owns() == nil) {
		t.Error("a store that takes uploads must recognize its locations")
	}
}

func checkOpenStore(t *testing.T, traits backends.Traits, keys map[string]any) {
	c, err := Decode("x", keys, driver.Dirs{Data: t.TempDir()})
	testkit.Must(t, err)
	s, err := Open(t.Context(), "x", c)
	testkit.Must(t, err)
	defer s.Close()
	found := traits
	found.ReadOnly = s.Caps().ReadOnly
	_, found.PublicNames = backends.As[backends.Publisher](s)
	_, found.Clones = backends.As[backends.DirectStore](s)
	if found != traits {
		t.Errorf("the table says %+v, but the store has %+v", traits, found)
	}
}
