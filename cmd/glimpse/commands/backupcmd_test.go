package commands

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestBackupIsReadableByItsOwnerOnly(t *testing.T) {
	dir, folder := t.TempDir(), t.TempDir()
	manage := func(args ...string) (int, string, string) {
		return runCommand(append(append([]string{"db"}, args...), "--set", "data_dir="+dir)...)
	}
	file := filepath.Join(folder, "b")
	testkit.Must(t, os.WriteFile(file, []byte("old"), 0o644))
	if code, _, errs := manage("backup", file); code == 0 || !strings.Contains(errs, "registry.url") {
		t.Errorf("a database without tables: %d %s", code, errs)
	}
	if b, err := os.ReadFile(file); string(b) != "old" {
		t.Errorf("a failed backup has changed the file: %q, %v", b, err)
	}
	if code, _, errs := manage("sync"); code != 0 {
		t.Fatal(errs)
	}
	if code, out, errs := manage("backup", file); code != 0 || !strings.Contains(out, "credentials") {
		t.Fatal(code, out, errs)
	}
	if st, err := os.Stat(file); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	if all, err := os.ReadDir(folder); err != nil || len(all) != 1 {
		t.Errorf("files: %v, %v", all, err)
	}
	if code, out, errs := manage("restore", file); code != 0 || !strings.Contains(out, "restored 0 records") {
		t.Error(code, out, errs)
	}
}

func TestBackupDoesNotReplaceTheDatabase(t *testing.T) {
	dir := t.TempDir()
	manage := func(args ...string) (int, string, string) {
		return runCommand(append(append([]string{"db"}, args...), "--set", "data_dir="+dir)...)
	}
	if code, _, errs := manage("sync"); code != 0 {
		t.Fatal(errs)
	}
	for file, why := range map[string]string{filepath.Join(dir, "registry.db"): "choose another file", dir: "is not a file"} {
		if code, _, errs := manage("backup", file); code == 0 || !strings.Contains(errs, why) {
			t.Errorf("%s: %d %s", file, code, errs)
		}
	}
	if code, _, errs := manage("version"); code != 0 {
		t.Error(errs)
	}
}

func TestBackupReadsItsConfigurationOnce(t *testing.T) {
	dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	if code, _, errs := runCommand("db", "sync", "--set", "data_dir="+dir); code != 0 {
		t.Fatal(errs)
	}
	for _, target := range []string{backup, backup, "-"} {
		r, w, err := os.Pipe()
		testkit.Must(t, err)
		defer r.Close()
		_, err = fmt.Fprintln(w, "data_dir:", dir)
		testkit.Must(t, errors.Join(err, w.Close()))
		if code, _, errs := runCommand("db", "backup", target, "--config", fmt.Sprint("/dev/fd/", r.Fd())); code != 0 {
			t.Errorf("%s: %d %s", target, code, errs)
		}
	}
}
