//go:build servers

package openstack

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The limits come from a real Keystone: a default for all projects, and one of the project.
func TestKeystoneLimitsApply(t *testing.T) {
	k := testenv.Keystone(t)
	n := testenv.NewGlimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw", "api.use_keystone_limits=true")
	k.SetImageEndpoint(t, n.URL(""))
	k.SetLimits(t, map[string]int{"image_size_total": 1, "image_stage_total": 10, "image_count_total": 5, "image_count_uploading": 5})
	k.SetProjectLimit(t, "alt", "image_count_total", 1)
	n.Start()
	demo, alt := nodetest.On(t, n.API), nodetest.On(t, n.API)
	demo.Token, alt.Token = k.Token(t, "demo", "demopw", "demo"), k.Token(t, "alt", "altpw", "alt")
	// On a busy machine, Keystone may answer too late. That gives 503 only until the node has read the limits once.
	for _, a := range []nodetest.API{demo, alt} {
		testkit.WaitUntil(t, "the node knows the limits", func() bool { code, _ := a.Text("GET", "/v2/info/usage", ""); return code != 503 })
	}
	create := func(a nodetest.API, want int) {
		t.Helper()
		if code, body := a.Text("POST", "/v2/images", `{"disk_format": "raw", "container_format": "bare"}`); code != want {
			t.Errorf("create: %d %s, want %d", code, body, want)
		}
	}
	create(alt, 201)
	create(alt, 413)
	create(demo, 201)
	create(demo, 201)
	code, body := demo.Text("GET", "/v2/info/usage", "")
	if code != 200 || !strings.Contains(strings.ReplaceAll(body, " ", ""), `"image_count_total":{"usage":2,"limit":5}`) {
		t.Errorf("usage: %d %s", code, body)
	}
}
