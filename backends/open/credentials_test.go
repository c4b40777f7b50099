package open

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"

	"go.yaml.in/yaml/v3"
)

// written returns the URL that a store assigns to a new object.
func written(t *testing.T, s backends.Store) string {
	t.Helper()
	w, err := s.Create(t.Context(), "k", 1)
	if err != nil {
		t.Fatal(err)
	}
	return w.Locator().Reveal()
}

func TestRunningStoresUseNewCredentials(t *testing.T) {
	for _, old := range []map[string]any{
		{"type": "s3", "endpoint": "https://s3.example.org", "bucket": "images", "access_key": "AK", "secret_key": "former", "location_credentials": true},
		{"type": "swift", "auth_url": "https://keystone:5000/v3", "user": "service:glance", "key": "former", "container": "images", "location_credentials": true},
	} {
		secret := map[string]string{"s3": "secret_key", "swift": "key"}[old["type"].(string)]
		t.Run(old["type"].(string), func(t *testing.T) {
			c, err := Decode("obj", old, driver.Dirs{})
			if err != nil {
				t.Fatal(err)
			}
			s, err := Open(t.Context(), "obj", c)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			change := func(key string, value any) map[string]any {
				next := maps.Clone(old)
				next[key] = value
				return next
			}

			restart, err := UpdateCredentials("obj", s, old, change(secret, "current"), driver.Dirs{})
			if err != nil || len(restart) > 0 || !strings.Contains(written(t, s), ":current@") {
				t.Errorf("%v, %v", restart, err)
			}
			if _, err := UpdateCredentials("obj", s, old, change(secret, ""), driver.Dirs{}); err == nil || !strings.Contains(written(t, s), ":current@") {
				t.Errorf("an empty secret: %v", err)
			}
			next := change("weight", 7)
			delete(next, secret)
			next[secret] = "third"
			restart, err = UpdateCredentials("obj", s, old, next, driver.Dirs{})
			if err != nil || !slices.Equal(restart, []string{"stores.obj.weight"}) || !strings.Contains(written(t, s), ":third@") {
				t.Errorf("with another weight: %v, %v", restart, err)
			}
		})
	}
}

// By default, the URLs of new objects contain no credentials.
func TestNewLocationsHaveNoCredentials(t *testing.T) {
	for want, keys := range map[string]map[string]any{
		"s3+https://s3.example.org/images/k": {"type": "s3", "endpoint": "https://s3.example.org", "bucket": "images", "access_key": "AK", "secret_key": "hush"},
		"swift+config://ref1/images/k":       {"type": "swift", "auth_url": "https://keystone:5000/v3", "user": "service:glance", "key": "hush", "container": "images"},
	} {
		c, err := Decode("obj", keys, driver.Dirs{})
		if err != nil {
			t.Fatal(err)
		}
		s, err := Open(t.Context(), "obj", c)
		if err != nil {
			t.Fatal(err)
		}
		if got := written(t, s); got != want || !c.Owns()(backends.NewLocator(got)) {
			t.Errorf("got %s, want %s", got, want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// The test also fails for a new type of store if its credentials can't change at run time.
func TestEverySecretKeyCanChangeAtRunTime(t *testing.T) {
	for name, k := range storeTypes {
		d := k.newDriver()
		_, updates := d.(driver.CredentialUpdater)
		for _, key := range settings.Keys(d) {
			if key.Value.Type() != reflect.TypeFor[secret.Text]() {
				continue
			}
			if !updates || key.Tag.Get("reload") == "" {
				t.Errorf("type %s: its key %s needs a restart", name, key.Path)
			}
			if !k.credentials {
				t.Errorf("type %s: set credentials in its storeType, or explain here why its locations have none", name)
			}
		}
	}
}

// A new line or comment in the configuration file must not require a restart.
func TestMovedValuesNeedNoRestart(t *testing.T) {
	value := func(text string) any {
		var n yaml.Node
		if err := yaml.Unmarshal([]byte(text), &n); err != nil {
			t.Fatal(err)
		}
		return n.Content[0]
	}
	for text, same := range map[string]bool{"\n\n[{path: /a, priority: 7}] # a comment": true, "[{path: /a, priority: 8}]": false, "[{path: /a, priority: '7'}]": false, "7": false} {
		if got := sameValue(value("[{path: /a, priority: 7}]"), value(text)); got != same {
			t.Errorf("%s: the same is %v", text, got)
		}
	}
}
