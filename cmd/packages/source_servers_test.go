//go:build servers

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// TestVersionsSortInOrderOfCommits makes a release, continues without a new number, and then sets one. apt and dnf
// install a package only over one with a lower version.
func TestVersionsSortInOrderOfCommits(t *testing.T) {
	testenv.Need(t, "rpm")
	script, err := filepath.Abs("source")
	testkit.Must(t, err)
	dir := t.TempDir()
	run := func(env, command string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-c", "set -e; "+command)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a", env)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("", "git init -q; mkdir -p cmd/glimpse cmd/packages; cp "+script+" cmd/packages")
	versions := []string{"0+988.g6a90564a"} // built from the release 0.2.0
	for i, step := range []string{
		"echo 0.3.0 >cmd/glimpse/version.txt; git add .; git commit -qm a",
		"git commit -qm b --allow-empty",
		"git tag v0.3.0",
		"git commit -qm c --allow-empty",
		"echo 0.4.0 >cmd/glimpse/version.txt; git commit -qam d",
	} {
		date := "GIT_COMMITTER_DATE=2026-12-24T18:00:0" + string(rune('0'+i)) + "+0900"
		fields := strings.Fields(run(date, step+"; cmd/packages/source"))
		if len(fields) != 3 || fields[2] != run("", "git rev-parse HEAD") {
			t.Fatal(fields)
		}
		versions = append(versions, fields[0])
	}
	if versions[3] != "0.3.0" || !strings.HasPrefix(versions[1], "0.3.0~20261224090000.g") {
		t.Error(versions)
	}
	for i, older := range versions[:len(versions)-1] {
		newer := versions[i+1]
		run("", "dpkg --compare-versions '"+older+"' lt '"+newer+"'")
		if i > 0 { // the epoch of the .rpm separates the first two
			run("", `test "$(rpm --eval "%{lua:print(rpm.vercmp('`+older+`', '`+newer+`'))}")" = -1`)
		}
	}
	if got := run("", "echo '1.2.3 5 abc' >SOURCE; cmd/packages/source"); got != "1.2.3 5 abc" {
		t.Errorf("%s for the source archive", got)
	}
}
