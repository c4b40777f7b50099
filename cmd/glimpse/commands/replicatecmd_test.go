package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestReplicateNamesTwoRegionsOfOneCloud(t *testing.T) {
	from, to := startTestNode(t), startTestNode(t)
	file := filepath.Join(t.TempDir(), "clouds.yaml")
	testkit.Must(t, os.WriteFile(file, fmt.Appendf(nil, `clouds: {mine: {auth_type: none, regions: [
  {name: one, values: {image_endpoint_override: %q}}, {name: two, values: {image_endpoint_override: %q}}]}}`,
		to.url, from.url), 0o600))
	t.Setenv("OS_CLIENT_CONFIG_FILE", file)
	replicate := func(flags string, code int, want ...string) {
		t.Helper()
		from.check(strings.Fields("replicate copy --from mine "+flags), code, want...)
	}
	id := from.push("--name a", 10)
	replicate("--to mine", 2, "--from-region and --to-region")
	replicate("--from-region two --to mine --to-region two", 2, "the same Image API")
	replicate("--to mine --to-region three", 2, "--to: ", `no region "three"`)
	replicate("--to "+to.url+" --to-region one", 2, "--to-region needs a cloud")
	replicate("--from-region two --to mine --to-region one", 0, id)
	to.user("image show "+id, 0, "active")
}
