//go:build long

package openstack

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Clouds without the roles member and reader use the default rules before Glance 2023.1.
func TestOldPolicyDefaultsMatchGlance(t *testing.T) {
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	dir := t.TempDir()
	file, pipeline := filepath.Join(dir, "policy.yaml"), filepath.Join(dir, "paste.ini")
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	testkit.Must(t, os.WriteFile(pipeline, []byte(glancePipeline), 0o600))
	g := testenv.Glance(t, dsn, t.TempDir(), fmt.Sprintf(glancePolicy, false, "", file, pipeline))
	n := testenv.Glimpse(t, "auth.mode=trusted-headers", "auth.policy_file="+file, "auth.enforce_new_defaults=false", "auth.enforce_scope=false",
		"api.show_image_direct_url=true", "api.show_multiple_locations=true")
	comparePolicyAnswers(t, "old defaults", nodetest.On(t, g.Addr), nodetest.On(t, n.API),
		[]string{"private", "shared", "public"})
}
