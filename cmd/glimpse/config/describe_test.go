package config

import (
	"reflect"
	"strings"
	"testing"

	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"
)

func TestDescriptionContainsNoSecret(t *testing.T) {
	c, err := Load("", nil, []string{
		"stores.s3.type=s3", "stores.s3.endpoint=https://s3.example.org", "stores.s3.bucket=images", "stores.s3.access_key=hidden", "stores.s3.secret_key=hidden", "stores.s3.part_size=64MiB",
		"stores.web.type=http", "stores.web.proxy=http://user:hidden@proxy:3128", "default_store=s3",
		"import.glance_urls=[http://user:hidden@10.0.0.1:9292]",
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range settings.Keys(&c) {
		if k.Value.Type() == reflect.TypeFor[secret.Text]() {
			k.Value.SetString("hidden")
		}
	}
	c.Stores["unknown"] = Store{"type": "tape", "pin": "hidden"}
	got := c.Describe()
	if strings.Contains(got, "hidden") {
		t.Errorf("a secret is visible:\n%s", got)
	}
	for _, line := range []string{"registry.url: ***\n", "limits.shutdown_delay: 0s\n", " bucket: images\n", " part_size: 64MiB\n", "://***@proxy:3128\n"} {
		if !strings.Contains(got, line) {
			t.Errorf("%q is missing:\n%s", line, got)
		}
	}
}
