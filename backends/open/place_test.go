package open

import (
	"encoding/json"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/bench/testkit"
)

func TestPlaceRecognizesLocationsWithoutSecrets(t *testing.T) {
	for _, c := range []struct {
		keys       map[string]any
		own, other string
	}{
		{map[string]any{"type": "file", "path": "/images"}, "file:///images/x", "file:///other/x"},
		{
			map[string]any{"type": "s3", "endpoint": "http://127.0.0.1:1", "bucket": "b", "access_key": "sesame", "secret_key": "sesame"},
			"s3://127.0.0.1:1/b/x", "s3://127.0.0.1:2/b/x",
		},
		{
			map[string]any{"type": "swift", "auth_url": "http://127.0.0.1:1/v3", "user": "sesame:sesame", "key": "sesame", "container": "c"},
			"swift+http://p%3Au:k@127.0.0.1:1/v3/c/x", "swift+http://p%3Au:k@127.0.0.2:1/v3/c/x",
		},
	} {
		config, err := Decode("s", c.keys, driver.Dirs{})
		testkit.Must(t, err)
		text, err := json.Marshal(config.Place())
		testkit.Must(t, err)
		var p Place
		testkit.Must(t, json.Unmarshal(text, &p))
		owns := p.Owns(config.Type)
		if strings.Contains(string(text), "sesame") || !owns(backends.NewLocator(c.own)) || owns(backends.NewLocator(c.other)) {
			t.Errorf("%s: %s", config.Type, text)
		}
	}
	if got := driver.PublicPart("https://user:sesame@host:1/v3?key=sesame"); got != "https://host:1/v3" {
		t.Error(got)
	}
	owns := Place{Server: "az1", Container: "images"}.Owns("rbd")
	if !owns(backends.NewLocator("rbd://az1/images/x/snap")) || owns(backends.NewLocator("rbd://az2/images/x/snap")) {
		t.Error("the fsid does not tell the clusters apart")
	}
}
