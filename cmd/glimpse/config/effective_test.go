package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

func loadEffective(t *testing.T, text string, environ []string, sets ...string) Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	c, err := Load(file, environ, sets)
	testkit.Must(t, err)
	return c
}

func TestEffectiveSettingsNameTheirSources(t *testing.T) {
	c := loadEffective(t, `log: {level: warn, format: json}
node: {zone: a}
import: {methods: [web-download]}
stores:
  main: &folder {type: file, path: /a, file_perm: 0640}
  other:
    <<: *folder
    path: /b`, []string{"GLIMPSE_LOG_LEVEL=error", "GLIMPSE_NODE_ZONE=b"}, "node.zone=c")
	for _, want := range []Setting{
		{"log.format", "json", "glimpse.yaml:1"},
		{"log.level", "error", "GLIMPSE_LOG_LEVEL"},
		{"node.zone", "c", "--set"},
		{"node.role", "member", "default"},
		{"import.methods", "[web-download]", "glimpse.yaml:3"},
		{"stores.other.file_perm", "0640", "glimpse.yaml:5"},
		{"stores.other.path", "/b", "glimpse.yaml:8"},
		{"stores.other.retries", "3", "default"},
	} {
		if !slices.Contains(c.Effective(c), want) {
			t.Errorf("%v is missing", want)
		}
	}
}

func TestOnlyReloadableKeysChangeWithoutRestart(t *testing.T) {
	start, next := loadEffective(t, "{}", nil), loadEffective(t, "log: {level: warn, format: json}", nil)
	next.File, next.Auth = start.File, start.Auth
	all := start.Effective(next)
	if !slices.Contains(all, Setting{"log.level", "warn", "glimpse.yaml:1"}) ||
		!slices.Contains(all, Setting{"log.format", "text", "default"}) {
		t.Error(all)
	}
	if keys, reloadIsEnough := start.Pending(next, next); fmt.Sprint(keys) != "[log.format]" || reloadIsEnough {
		t.Error(keys, reloadIsEnough)
	}
}

func TestEffectiveSettingsContainNoSecret(t *testing.T) {
	c := loadEffective(t, `
default_store: s3
stores:
  s3: {type: s3, endpoint: "http://127.0.0.1:1", bucket: images, access_key: a, secret_key: s3cret}
auth: {keystone: {password: s3cret, auth_url: "http://u:s3cret@127.0.0.1:1"}}
links: {keys: [s3cret890123456789012345678901234567890]}
notifications: {transport_url: "rabbit://u:s3cret@127.0.0.1:1/"}`, nil)
	for url, want := range map[secret.Text]string{
		"mysql://u:s3cret@db/glance?password=s3cret": "mysql://***@db/glance",
		"mysql://u:1/s3cret@db/glance":               "***",
		"mysql://u:a s3cret@db/glance":               "***",
	} {
		c.Registry.URL = url
		all := c.Effective(c)
		if strings.Contains(fmt.Sprint(all), "s3cret") || !slices.Contains(all, Setting{"registry.url", want, "default"}) {
			t.Error(all)
		}
	}
}
