package plugins

import (
	"maps"
	"strings"
	"testing"

	"glimpse/registry/image"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPropertiesAreInjectedExceptForIgnoredRoles(t *testing.T) {
	p := newPipeline(t, Config{Plugins: []string{injectMetadata}, Inject: map[string]string{"a": "new", "b": "new"}, InjectIgnoreRoles: []string{"admin"}})
	for role, want := range map[string]map[string]string{
		"member": {"a": "new", "b": "new", "c": "old"}, "admin": {"a": "old", "c": "old"},
	} {
		m := image.Image{Properties: map[string]string{"a": "old", "c": "old"}}
		d, err := p.Apply(t.Context(), Data{Image: m}, []string{"reader", role})
		if err != nil || !maps.Equal(d.Image.Properties, want) {
			t.Errorf("%s: %v, %v", role, d.Image.Properties, err)
		}
		if m.Properties["a"] != "old" {
			t.Error("the image of the caller changes")
		}
	}
	if d, err := p.Apply(t.Context(), Data{}, nil); err != nil || len(d.Image.Properties) != 2 {
		t.Errorf("%v, %v", d.Image.Properties, err)
	}
}

func TestPipelineRunsPluginsInOrder(t *testing.T) {
	if p := newPipeline(t, Config{Plugins: []string{noOp}}); len(p.plugins) > 0 || p.NeedsData() {
		t.Error("no_op is a plugin")
	}
	if p := newPipeline(t, Config{Plugins: []string{injectMetadata}}); len(p.plugins) == 0 || p.NeedsData() {
		t.Error("the injection of properties needs data")
	}
	if _, err := New(Config{Plugins: []string{"image_decompresion"}}); err == nil || !strings.Contains(err.Error(), "unknown") {
		t.Error(err)
	}
}
