package nodetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// CommandRunner runs glimpse pull and glimpse push with an endpoint.
type CommandRunner struct {
	T        *testing.T
	Endpoint string
	Env      []string
	Program  string // "": the current version
}

// Run returns the exit code, standard output and standard error.
func (p CommandRunner) Run(args ...string) (code int, out, said string) {
	p.T.Helper()
	ctx, cancel := context.WithTimeout(p.T.Context(), testenv.Limit)
	defer cancel()
	cmd := p.Command(ctx, args...)
	var o, e bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &e
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		p.T.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), o.String(), e.String()
}

// Command prepares a command. The caller starts it.
func (p CommandRunner) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cmp.Or(p.Program, testenv.Binary(p.T)), args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	for _, v := range testenv.Environ() {
		if !strings.HasPrefix(v, "OS_") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	if p.Endpoint != "" {
		cmd.Env = append(cmd.Env, "OS_IMAGE_ENDPOINT="+p.Endpoint)
	}
	cmd.Env = append(cmd.Env, p.Env...)
	return cmd
}

// MustRun fails the test if the command fails. It returns standard output and standard
// error.
func (p CommandRunner) MustRun(args ...string) (out, said string) {
	p.T.Helper()
	code, out, said := p.Run(args...)
	if code != 0 {
		p.T.Fatalf("%v ended with %d: %s", args, code, said)
	}
	return out, said
}

// CheckOutput compares standard output, which is a pipe, with a file. It keeps neither in memory: under the race
// detector, a large buffer stops this process for seconds, and with it the proxies of other tests.
func (p CommandRunner) CheckOutput(file string, args ...string) {
	p.T.Helper()
	want, err := os.Open(file)
	testkit.Must(p.T, err)
	defer want.Close()
	ctx, cancel := context.WithTimeout(p.T.Context(), testenv.Limit)
	defer cancel()
	cmd := p.Command(ctx, args...)
	var said bytes.Buffer
	cmd.Stderr = &said
	got, err := cmd.StdoutPipe()
	testkit.Must(p.T, err)
	testkit.Must(p.T, cmd.Start())
	difference := CompareStreams(want, got)
	got.Close() // after a difference, the command must not wait for a reader
	if err := errors.Join(difference, cmd.Wait()); err != nil {
		p.T.Errorf("%v: %v: %s", args, err, &said)
	}
}

// RunOnNode runs a command with the configuration of a node, and reports whether it has succeeded.
func RunOnNode(t *testing.T, n *testenv.Node, command string) (out string, ok bool) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), n.Binary(), append(strings.Fields(command), n.Args()...)...)
	cmd.Env = testenv.Environ()
	b, err := cmd.CombinedOutput()
	return string(b), err == nil
}
