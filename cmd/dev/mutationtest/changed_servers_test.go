//go:build servers

package main

import (
	"os"
	"slices"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/dev/change"
)

func TestMutationsOfLatestChangeComeFirst(t *testing.T) {
	testenv.Need(t, "git")
	dir := t.TempDir()
	// The user's configuration may sign commits, run hooks or ignore files.
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	testenv.Run(t, nil, "bash", "-ec", `
		cd "$1"
		commit() { git add .; git -c user.name=test -c user.email=test@example.org commit -qm change; }
		git init -q
		for file in unchanged reverted early late edited; do echo 1 >$file; done
		commit
		git tag release
		echo 2 | tee early late reverted
		commit
		echo 3 >late
		echo 1 >reverted
		commit
		echo 2 | tee edited new`, "bash", dir)
	files, err := change.Files(t.Context(), dir, "release")
	testkit.Must(t, err)
	var all []mutation
	for _, file := range []string{"early", "edited", "late", "new", "reverted", "unchanged"} {
		all = append(all, mutation{file: file})
	}
	if got, want := inOrderOf(files, all), []mutation{all[3], all[1], all[2], all[0]}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if _, err := change.Files(t.Context(), dir, "unknown"); err == nil {
		t.Error("an unknown commit has no changes")
	}
}
