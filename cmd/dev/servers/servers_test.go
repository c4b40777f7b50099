package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// runMainEnv is a variable that makes the test binary run the program.
const runMainEnv = "SERVERS_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(runMainEnv) != "" {
		main()
		return
	}
	testenv.Main(m)
}

// cliRunner runs the program with a folder of its own.
type cliRunner struct {
	folder
	t *testing.T
}

func newRunner(t *testing.T) cliRunner {
	t.Helper()
	s := cliRunner{t: t, Dir: filepath.Join(t.TempDir(), "here")}
	t.Cleanup(func() {
		if out, err := s.output("stop"); err != nil {
			t.Error(err, out)
		}
	})
	return s
}

func (s cliRunner) command(args ...string) *exec.Cmd {
	s.t.Helper()
	self, err := os.Executable()
	testkit.Must(s.t, err)
	cmd := exec.Command(self, append(args, "--dir", s.Dir)...)
	cmd.Env = append(os.Environ(), runMainEnv+"=1")
	return cmd
}

func (s cliRunner) output(args ...string) (string, error) {
	s.t.Helper()
	out, err := s.command(args...).CombinedOutput()
	return string(out), err
}

// run runs a command. The test fails if the command fails or its output lacks want.
func (s cliRunner) run(want string, args ...string) string {
	s.t.Helper()
	out, err := s.output(args...)
	if err != nil || !strings.Contains(out, want) {
		s.t.Fatalf("servers %v: %v\n%s", args, err, out)
	}
	return out
}

func (s cliRunner) expectError(want string, args ...string) {
	s.t.Helper()
	if out, err := s.output(args...); err == nil || !strings.Contains(out, want) {
		s.t.Errorf("servers %v: %v\n%s", args, err, out)
	}
}

// The stop command deletes only files of the program.
func TestFolderWithOtherFilesIsRefused(t *testing.T) {
	s := newRunner(t)
	testkit.Must(t, os.Mkdir(s.Dir, 0o755))
	testkit.Must(t, os.WriteFile(s.config(), []byte("mine"), 0o600))
	s.expectError("contains other files", "start")
	s.run("not running", "stop")
	if b, err := os.ReadFile(s.config()); err != nil || string(b) != "mine" {
		t.Errorf("%q, %v", b, err)
	}
	testkit.Must(t, os.Remove(s.config()))
	s.expectError("make test-deps", "start", "--only", "nginx")
}
