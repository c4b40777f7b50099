package config

import (
	"fmt"
	"testing"
)

func TestKeyWithoutValueEndsNoProtection(t *testing.T) {
	const on, off = "[80 443] 1 true true", "[] 0 false false"
	for _, c := range []struct {
		file string
		sets []string
		want string
	}{
		{"import: {allowed_ports: }\nauth: {policy_dirs: ~, enforce_scope: }\napi: {require_image_format_match: !!null ''}", nil, on},
		{"", []string{"import.allowed_ports=null", "auth.policy_dirs=~", "auth.enforce_scope=", "api.require_image_format_match=~"}, on},
		{"import: {allowed_ports: []}\nauth: {policy_dirs: [], enforce_scope: false}\napi: {require_image_format_match: off}", nil, off},
		{"", []string{"import.allowed_ports=[]", "auth.policy_dirs=[]", "auth.enforce_scope=no", "api.require_image_format_match=false"}, off},
	} {
		v, err := Load(writeFile(t, c.file), nil, c.sets)
		got := fmt.Sprint(v.Import.AllowedPorts, len(v.Auth.PolicyDirs), v.Auth.EnforceScope, v.API.RequireImageFormatMatch)
		if err != nil || got != c.want || len(v.Warnings) != map[string]int{on: 2}[c.want] {
			t.Errorf("%+v: %s, %q, %v", c, got, v.Warnings, err)
		}
	}
}
