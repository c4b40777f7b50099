//go:build servers

package nodetest

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Attached is a running `glimpse attach`.
type Attached struct {
	T       *testing.T
	Runner  CommandRunner
	Args    []string
	cmd     *exec.Cmd
	Command string // creates the disk of a guest
}

// Attach starts glimpse attach, which ends with the test.
func Attach(t *testing.T, endpoint, id, folder string, env ...string) *Attached {
	t.Helper()
	a := &Attached{T: t, Runner: CommandRunner{T: t, Endpoint: endpoint, Env: env}, Args: []string{"attach", "--folder", folder, id}}
	a.Start()
	t.Cleanup(a.Stop)
	return a
}

// Start starts the command and waits until qemu can use the disk.
func (a *Attached) Start() {
	a.T.Helper()
	a.cmd = a.Runner.Command(context.WithoutCancel(a.T.Context()), a.Args...) // it ends after the test
	a.cmd.Stderr = os.Stderr
	out, err := a.cmd.StdoutPipe()
	testkit.Must(a.T, err)
	testkit.Must(a.T, a.cmd.Start())
	a.Command, err = bufio.NewReader(out).ReadString('\n')
	testkit.Must(a.T, err)
}

// Stop ends the command. The test fails if the command reports an error.
func (a *Attached) Stop() {
	if err := a.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		a.T.Error(err)
	}
	if err := a.cmd.Wait(); a.cmd.ProcessState.ExitCode() != 0 {
		a.T.Error(err)
	}
}

// Kill simulates a crash of the command.
func (a *Attached) Kill() {
	a.T.Helper()
	testkit.Must(a.T, a.cmd.Process.Kill())
	_ = a.cmd.Wait()
}

// RunOn runs a command of a version with the configuration of a node.
func RunOn(t *testing.T, n *testenv.Node, program, command string, more ...string) string {
	t.Helper()
	return testenv.Run(t, nil, program, slices.Concat(strings.Fields(command), n.Args(), more)...)
}
