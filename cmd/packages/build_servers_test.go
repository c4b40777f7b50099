//go:build servers

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
)

const version = "1.2.3+4.g1234567"

// built is the folder with the packages of this source.
var built struct {
	sync.Once
	dir string
	err error
}

// buildPackages builds the packages once for all tests.
func buildPackages(t *testing.T) string {
	t.Helper()
	built.Do(func() {
		if built.dir, built.err = os.MkdirTemp("", "glimpse-packages-"); built.err == nil {
			testenv.AtExit(func() { _ = os.RemoveAll(built.dir) })
			built.err = runBuild(t, built.dir, "umask 022", "packages")
		}
	})
	if built.err != nil {
		t.Fatal(built.err)
	}
	return built.dir
}

// runBuild runs the script build after the shell commands in setup.
func runBuild(t *testing.T, dir, setup, target string) error {
	cmd := exec.CommandContext(t.Context(), "bash", "-c", setup+"; exec ./build "+target+" "+dir)
	cmd.Env = append(os.Environ(), "VERSION="+version, "SOURCE_DATE_EPOCH=1700000000")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Logf("%s", out)
	}
	return err
}

func TestReleaseNotesAreTheSectionOfTheVersion(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "./release-notes", "0.11.0~5.g1234567").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "Security:\n\n- ") || strings.Contains(string(out), "\n## ") {
		t.Errorf("%v: %.200s", err, out)
	}
	if out, err := exec.CommandContext(t.Context(), "./release-notes", "999.0").CombinedOutput(); err == nil || !strings.Contains(string(out), `no section "## 999.0"`) {
		t.Errorf("%v: %.200s", err, out)
	}
}

func TestRPMContainsMetadata(t *testing.T) {
	testenv.Need(t, "rpm")
	file, err := filepath.Glob(filepath.Join(buildPackages(t), "*.rpm"))
	if err != nil || len(file) != 1 {
		t.Fatal(file, err)
	}
	query := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "rpm", append(args, file[0])...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	query("--checksig", "--nosignature")
	if got := query("-qp", "--qf", "%{NAME} %{VERSION} %{LICENSE} %{OS}"); got != "glimpse "+version+" Apache-2.0 linux" {
		t.Error(got)
	}
	if got := strings.TrimSpace(query("-qpc")); got != "/etc/glimpse/glimpse.yaml" {
		t.Errorf("configuration files: %s", got)
	}
	files := query("-qp", "--qf", `[%{FILEMODES:perms} %{FILEUSERNAME} %{FILEGROUPNAME} %{FILENAMES}\n]`)
	for _, want := range []string{
		"-rwxr-xr-x root root /usr/bin/glimpse\n",
		"-rw-r----- root glimpse /etc/glimpse/glimpse.yaml\n",
		"drwxr-x--- glimpse glimpse /var/lib/glimpse\n",
		"-rw-r--r-- root root /usr/lib/systemd/system/glimpse.service\n",
		"-rw-r--r-- root root /usr/share/man/man1/glimpse-serve.1.gz\n",
	} {
		if !strings.Contains(files, want) {
			t.Errorf("%s is missing in\n%s", want, files)
		}
	}
	if scripts := query("-qp", "--scripts"); !strings.Contains(scripts, "useradd") || !strings.Contains(scripts, "systemctl disable --now") {
		t.Error(scripts)
	}
}
