package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyMachinesAndDeploymentsHaveAHostID(t *testing.T) {
	file := filepath.Join(t.TempDir(), "machine-id")
	testkit.Must(t, os.WriteFile(file, []byte("machine\n"), 0o600))
	for _, c := range []struct {
		deployment  string
		inContainer bool
		file, want  string
	}{
		{"", false, file, "machine"},
		{"", false, file + ".missing", ""},
		{"", true, file, ""},
		{"release", true, file, "release"},
	} {
		id, isDeployment := findHostID(c.deployment, c.inContainer, c.file)
		if id != c.want || isDeployment != (id == "release") {
			t.Errorf("%+v: %q, %t", c, id, isDeployment)
		}
	}
}
