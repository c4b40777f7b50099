package commands

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

func TestAdoptWritesPrivateFileOnce(t *testing.T) {
	output := filepath.Join(t.TempDir(), "glimpse.yaml")
	args := []string{"adopt", "--no-connect", "../setup/adopt/testdata/kolla-ansible.conf", "--user", "no-such-user", "-o", output}
	if code, out, errs := runCommand(args...); code != 7 || out != "" || !strings.Contains(errs, "the table above lists") {
		t.Fatalf("exit code %d, output %q, errors %q", code, out, errs)
	}
	if st, err := os.Stat(output); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the file has the wrong mode: %v, %v", st, err)
	}
	testkit.Must(t, os.WriteFile(output, []byte("mine"), 0o600))
	if code, _, errs := runCommand(args...); code != 2 || !strings.Contains(errs, "--force") {
		t.Errorf("exit code %d, errors %q", code, errs)
	}
	if b, err := os.ReadFile(output); err != nil || string(b) != "mine" {
		t.Errorf("the file was replaced: %v", err)
	}
	if code, _, _ := runCommand(append(args, "--force")...); code != 7 {
		t.Errorf("with --force: exit code %d", code)
	}
	left, err := os.ReadDir(filepath.Dir(output))
	if err != nil || len(left) != 1 {
		t.Errorf("temporary files are left: %v, %v", left, err)
	}
}

func TestAdoptPrintsConfiguration(t *testing.T) {
	code, out, _ := runCommand("adopt", "--no-connect", "../setup/adopt/testdata/devstack.conf", "--set", "listen.api=127.0.0.1:1")
	if code != 7 || !strings.Contains(out, "api: 127.0.0.1:1 # --set\n") || !strings.Contains(out, "# [database] connection\n") {
		t.Errorf("exit code %d, output %s", code, out)
	}
}

// With the default, the node would serve an empty SQLite database.
func TestAdoptRequiresDatabase(t *testing.T) {
	dir := t.TempDir()
	file, more, output := filepath.Join(dir, "glance-api.conf"), filepath.Join(dir, "more"), filepath.Join(dir, "glimpse.yaml")
	testkit.Must(t, errors.Join(os.Mkdir(more, 0o700), os.WriteFile(file, []byte("[DEFAULT]\nworkers = 1\n[database]\nmax_retries = -1\n"), 0o600)))
	adopt := func(args ...string) int {
		t.Helper()
		code, _, _ := runCommand(append([]string{"adopt", "--unattended", "--output", output, file}, args...)...)
		return code
	}
	if code := adopt(); code == 0 {
		t.Error("a configuration without a database is accepted")
	}
	if _, err := config.Load(output, nil, nil); err == nil || !strings.Contains(err.Error(), "registry.url") {
		t.Errorf("a node would start: %v", err)
	}
	if code := adopt("--set", `registry={"url": "mysql://glance:x@db/glance"}`); code != 0 {
		t.Errorf("with --set: exit code %d", code)
	}
	t.Setenv("GLIMPSE_REGISTRY_URL", "mysql://glance:x@db/glance")
	if code := adopt(); code != 0 {
		t.Errorf("with the environment: exit code %d", code)
	}
	t.Setenv("GLIMPSE_REGISTRY_URL", "")
	testkit.Must(t, os.WriteFile(filepath.Join(more, "glance.conf"), []byte("[database]\nconnection = mysql+pymysql://glance:x@db/glance\n"), 0o600))
	if code := adopt("--config-dir", more); code != 0 {
		t.Errorf("with the setting in another file: exit code %d", code)
	}
}
