package commands

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The mode of a process can't change, so the test starts another one.
func TestStrictFIPSModeIsRefused(t *testing.T) {
	if os.Getenv("GODEBUG") == "fips140=only" {
		if code, _, errs := runCommand("serve", "--check"); code != 78 || !strings.Contains(errs, "use GODEBUG=fips140=on") {
			t.Errorf("exit code %d: %s", code, errs)
		}
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
