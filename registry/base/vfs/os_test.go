package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// The directory needs several system calls, and has names of all lengths.
func TestReadDirListsAllNames(t *testing.T) {
	dir := t.TempDir()
	for i := range 3000 {
		name := fmt.Sprintf("%d%s", i, strings.Repeat("é", i%120))
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	for _, name := range []string{".hidden", "...", "..b"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	got, err := OS{}.ReadDir(dir)
	testkit.Must(t, err)
	list, err := os.ReadDir(dir)
	testkit.Must(t, err)
	var want []string
	for _, e := range list {
		want = append(want, e.Name())
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%d names, want %d", len(got), len(want))
	}
	if none, err := (OS{}).ReadDir(filepath.Join(dir, ".hidden")); err != nil || len(none) != 0 {
		t.Errorf("empty directory: %q, %v", none, err)
	}
	if _, err := (OS{}).ReadDir(filepath.Join(dir, "missing")); !os.IsNotExist(err) {
		t.Errorf("missing directory: %v", err)
	}
}
