package main

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

func TestMountUsesLoginAndImageAPIOfNova(t *testing.T) {
	for _, name := range []string{"OS_AUTH_URL", "OS_USERNAME", "OS_PASSWORD", "OS_IMAGE_ENDPOINT", "OS_REGION_NAME"} {
		t.Setenv(name, "") // restores the value at the end
	}
	file := filepath.Join(t.TempDir(), "nova.conf")
	text := `[glance]
api_servers = http://images:9292,http://other:9292
valid_interfaces = ,
[keystone_authtoken]
auth_url = http://old
[service_user]
auth_url = http://keystone:5000
username = nova
password = pa%ss
`
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	testkit.Must(t, useNovaLogin(file))
	for name, want := range map[string]string{"OS_AUTH_URL": "http://keystone:5000", "OS_USERNAME": "nova", "OS_PASSWORD": "pa%ss", "OS_IMAGE_ENDPOINT": "http://images:9292"} {
		if got := os.Getenv(name); got != want {
			t.Errorf("%s=%s, want %s", name, got, want)
		}
	}
}
