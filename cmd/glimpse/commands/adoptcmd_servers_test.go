//go:build servers

package commands

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/setup/adopt"
)

// The kernel checks the permissions of the user that the node will run as.
func TestAdoptFindsFilesThatTheUserCannotUse(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can test the permissions of other users")
	}
	dir := t.TempDir()
	var paths []adopt.Path
	for name, mode := range map[string]os.FileMode{"open": 0o755, "private": 0o700, "writable": 0o777} {
		path := filepath.Join(dir, name)
		testkit.Must(t, errors.Join(os.Mkdir(path, 0o700), os.Chmod(path, mode)))
		paths = append(paths, adopt.Path{Key: "read " + name, Path: path}, adopt.Path{Key: "write " + name, Path: path, Write: true})
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // only its owner can enter the folder of a test
		t.Fatal(err)
	}
	found := findUnusable(t.Context(), "nobody", paths)
	for key, want := range map[string]bool{"read open": false, "write open": true, "read private": true, "write private": true, "read writable": false, "write writable": false} {
		if slices.ContainsFunc(found, func(p adopt.Path) bool { return p.Key == key }) != want {
			t.Errorf("%s: unusable must be %v; found: %v", key, want, found)
		}
	}
}
