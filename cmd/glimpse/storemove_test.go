package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func startWithTwoFolders(t *testing.T, a, b string) testService {
	return startTestNode(t, "default_store=a", "registry.max_staleness=0s",
		"stores.a.type=file", "stores.a.path="+a, "stores.b.type=file", "stores.b.path="+b)
}

func expectFiles(t *testing.T, folder, id string, want int) {
	t.Helper()
	if files, err := filepath.Glob(filepath.Join(folder, id+"*")); len(files) != want || err != nil {
		t.Errorf("want %d files: %q, %v", want, files, err)
	}
}

func TestMoveKeepsOldCopyUnlessNewOneIsCorrect(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	s := startWithTwoFolders(t, a, b)
	fresh, copied := s.push("--name fresh", 3000), s.push("--name copied", 3001)
	damaged, deactivated := s.push("--name damaged", 3002), s.push("--name deactivated", 3003)
	s.post("/v2/images/"+deactivated+"/actions/deactivate", "", 204)
	s.operator("store copy --all --to b --move", 1, "--move needs --from")
	s.operator("store copy --all --from a --to a --move", 1, "--move needs --from")
	s.operator("store copy --to b copied damaged", 0) // as after a stop between the two steps
	file := filepath.Join(b, damaged)
	info, err := os.Stat(file)
	testkit.Must(t, err)
	wrong := []byte(strings.Repeat("y", 3002))
	testkit.Must(t, errors.Join(os.WriteFile(file, wrong, 0o600), os.Chtimes(file, info.ModTime(), info.ModTime())))

	const move = "store copy --all --from a --to b --move"
	s.operator(move, 1, "[4/4] ", "2 moved", "2 failed", damaged+": stays in a: the new copy is", "reactivate")
	for id, old := range map[string]int{fresh: 0, copied: 0, damaged: 1, deactivated: 1} {
		expectFiles(t, a, id, old)
		expectFiles(t, b, id, 1)
	}
	s.post("/v2/images/"+deactivated+"/actions/reactivate", "", 204)
	s.operator("store copy --from a --to b --move fresh deactivated", 0, "1 moved, 1 moved before")
	s.operator("store verify b fresh copied deactivated", 0, "3 images read, 0 damaged")
}

func TestMoveToSameFolderLosesNoData(t *testing.T) {
	a, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	testkit.Must(t, os.Symlink(a, link))
	s := startWithTwoFolders(t, a, link)
	id := s.push("--name one", 3000)
	s.operator("store copy --all --from a --to b --move", 0, "1 moved")
	s.operator("store verify b one", 0, "1 images read, 0 damaged")
	expectFiles(t, a, id, 1)
}
