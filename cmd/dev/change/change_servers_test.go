//go:build servers

package change

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestChangeIsTheWorkThatIsNotShared(t *testing.T) {
	testenv.Need(t, "git")
	dir := t.TempDir()
	// The user's configuration may sign commits, run hooks or ignore files.
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	const prelude = `cd "$1"; commit() { echo $1 >$1; git add .; git -c user.name=test -c user.email=test@example.org commit -qm $1; }; `
	for _, step := range []struct{ script, files, former string }{
		{"git init -qb main; commit a; commit b", "b", ""},
		{"echo edited >a", "a", "a\n"},
		{"git checkout -qfb work; commit c; commit d", "d c", ""},
		{"git branch pushed; git branch -qu pushed; git mv a e; commit f; commit g", "g a e f", "a\n"},
	} {
		testenv.Run(t, nil, "bash", "-ec", prelude+step.script, "bash", dir)
		base, err := Base(t.Context(), dir)
		testkit.Must(t, err)
		files, err := Files(t.Context(), dir, base)
		testkit.Must(t, err)
		former, err := FormerText(t.Context(), dir, base, "*")
		if err != nil || strings.Join(files, " ") != step.files || former != step.former {
			t.Errorf("after %s: %v, %q, %v", step.script, files, former, err)
		}
	}
}
