package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

func writeFile(t *testing.T, text string) string {
	t.Helper()
	f := filepath.Join(t.TempDir(), "glimpse.yaml")
	if err := os.WriteFile(f, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestDefaultsAreValid(t *testing.T) {
	c, err := Load("", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if !IsLoopback(c.Listen.API) || !strings.HasSuffix(c.Registry.URL.Reveal(), "/glimpse-data/registry.db") {
		t.Errorf("got listen.api %s and registry.url %s", c.Listen.API, c.Registry.URL.Reveal())
	}
}

func TestExampleFileIsValid(t *testing.T) {
	if _, err := Load("../../../glimpse.example.yaml", nil, nil); err != nil {
		t.Fatal(err)
	}
}

func TestUnknownKeyIsReportedWithLine(t *testing.T) {
	_, err := Load(writeFile(t, "data_dir: x\nlisten:\n  apy: 127.0.0.1:1\n"), nil, nil)
	if err == nil || !strings.Contains(err.Error(), "line 3") || !strings.Contains(err.Error(), "apy") {
		t.Errorf("got %v", err)
	}
}

func TestFlagsOverrideEnvironmentAndFile(t *testing.T) {
	f := writeFile(t, "cache: {memory: {size: 1GiB}}\nlimits: {stall_timeout: 5s}\nstores: {a: {type: file, path: p}}\ndefault_store: a\n")
	c, err := Load(f, []string{"HOME=/", "GLIMPSE_CACHE_MEMORY_SIZE=64MiB", "GLIMPSE_LIMITS_STALL_TIMEOUT=6s", "GLIMPSE_STORES_A_PATH=q"}, []string{"limits.stall_timeout=7s"})
	if err != nil {
		t.Fatal(err)
	}
	if c.Cache.Memory.Size != 64<<20 || c.Limits.StallTimeout != 7*time.Second || c.Stores["a"]["path"] != "q" || len(c.Stores) != 1 {
		t.Errorf("got %v %v %v", c.Cache.Memory.Size, c.Limits.StallTimeout, c.Stores)
	}
}

func TestModeLocalNeedsLoopbackExceptInFrontOfImageService(t *testing.T) {
	sets := []string{"auth.mode=local", "auth.force=true", "listen.api=0.0.0.0:9292"}
	if _, err := Load("", nil, sets); err == nil || !strings.Contains(err.Error(), "auth.mode") {
		t.Errorf("got %v", err)
	}
	if c, err := Load("", nil, append(sets, "registry.url=http://127.0.0.1:1")); err != nil || c.Auth.Mode != "none" {
		t.Errorf("in front of an Image service: mode %q, %v", c.Auth.Mode, err)
	}
}

func TestUnsafeSettingsAreRejected(t *testing.T) {
	for name, c := range map[string]struct{ set, want string }{
		"mode none on a public address":     {"listen.api=0.0.0.0:9292", "auth.mode"},
		"operator API on a public address":  {"listen.ops=0.0.0.0:9294", "listen.ops"},
		"empty path of the operator socket": {"listen.ops=unix:", "listen.ops"},
		"incomplete ops_tls":                {"listen.ops_tls.cert=x", "listen.ops_tls"},
		"unknown value":                     {"cache.verify=sometimes", "cache.verify"},
		"invalid size":                      {"cache.memory.size=lots", "cache.memory.size"},
		"invalid percentage":                {"cache.disk.min_free=120%", "cache.disk.min_free"},
		"missing default store":             {"default_store=x", "default_store"},
		"unsupported on_deactivate":         {"api.on_deactivate=cut", "api.on_deactivate"},
		"cluster without label":             {"cluster.join=[10.0.0.1:7946]", "cluster.label"},
		"cluster with SQLite":               {"cluster.label=prod", "registry.url"},
		"incomplete cluster.tls":            {"cluster.tls.cert=x.pem", "cluster.tls"},
		"encryption key of 5 bytes":         {"api.metadata_encryption_key=abcde", "api.metadata_encryption_key"},
		"Keystone's limits without it":      {"api.use_keystone_limits=true", "api.use_keystone_limits"},
		"unknown key":                       {"a.b=c", "a.b"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Load("", nil, []string{c.set})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v", err)
			}
		})
	}
	_, err := Load("", nil, []string{"cluster.label=prod", "registry.url=mysql://u@h/d", "node.role=client"})
	if err == nil || !strings.Contains(err.Error(), "stores.main") {
		t.Errorf("client node with a private folder: got error %v", err)
	}
	for listen, want := range map[string]string{"listen.peer=10.0.0.1:9293": "cluster.tls", "listen.gossip=10.0.0.1:7946": "cluster.keyring_file"} {
		_, err := Load("", nil, []string{"cluster.label=prod", "registry.url=mysql://u@h/d", "stores.main.shared=true", listen})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want one about %s", listen, err, want)
		}
	}
	if _, err := Load("", []string{"GLIMPSE_LISTEN_APPI=x"}, nil); err == nil {
		t.Error("an unknown variable was accepted")
	}
}

func TestErrorsContainNoSecrets(t *testing.T) {
	_, err := Load("", nil, []string{"registry.url=postgres://u:hunter2@h/d"})
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
	_, err = Load("", nil, []string{"api.metadata_encryption_key=hunter2"})
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

// A password may look like a number.
func TestStoreValuesKeepTheirText(t *testing.T) {
	f := writeFile(t, "stores: {a: {type: s3, endpoint: 'https://s3.example.org', bucket: images, access_key: 0123, secret_key: 1e3, zone: z}}\ndefault_store: a\n")
	c, err := Load(f, []string{"GLIMPSE_STORES_A_REGION=007", "GLIMPSE_STORES_A_CACERT="}, []string{"stores.a.description=2026-01-02", "stores.a.zone="})
	if err != nil {
		t.Fatal(err)
	}
	b, err := yaml.Marshal(c.Stores["a"])
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]string
	if err := yaml.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{"access_key": "0123", "secret_key": "1e3", "region": "007", "cacert": "", "description": "2026-01-02", "zone": ""} {
		if got[key] != want {
			t.Errorf("%s: %q, want %q", key, got[key], want)
		}
	}
}
