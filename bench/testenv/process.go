package testenv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// process is a server that this package has started.
type process struct {
	cmd      *exec.Cmd
	log      string // log file
	done     chan struct{}
	lifeline *os.File
}

// serve starts a server, and waits until it answers at a URL. It ends with sig at the end of the test.
func serve(t testing.TB, sig syscall.Signal, url, log string, env []string, name string, args ...string) *process {
	t.Helper()
	p := launch(t, log, env, name, args...)
	t.Cleanup(func() { p.stop(sig) })
	check(t, p.waitUntilReady(url))
	return p
}

// launch starts a program and appends its output to the log file.
func launch(t testing.TB, log string, env []string, name string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(program(t, name), args...)
	cmd.Env = append(Environ(), env...)
	return launchCommand(t, log, cmd)
}

func launchCommand(t testing.TB, log string, cmd *exec.Cmd) *process {
	t.Helper()
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(t, err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	p := &process{cmd: cmd, lifeline: startWithLifeline(t, cmd), log: log, done: make(chan struct{})}
	go p.wait()
	return p
}

// wait runs until the process ends. Main ignores this goroutine, because servers that several tests share end after the
// tests.
func (p *process) wait() {
	defer close(p.done)
	_ = p.cmd.Wait()
	p.lifeline.Close()
}

// TestVariables change the system tests. Nodes refuse unknown variables that begin with GLIMPSE_.
var TestVariables = []string{"GLIMPSE_LONG", "GLIMPSE_SOAK"}

// Environ returns the environment without TestVariables.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return slices.Contains(TestVariables, name)
	})
}

// ClearSettings removes the variables that configure nodes and clients, such as GLIMPSE_CONFIG and
// OS_CLOUD, except for those in keep. Otherwise the results of tests would depend on the shell. A
// TestMain that does not use Main must call it.
func ClearSettings(keep ...string) {
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		isSetting := strings.HasPrefix(name, "GLIMPSE_") || strings.HasPrefix(name, "OS_") || strings.HasSuffix(name, "_CA_BUNDLE")
		if isSetting && !slices.Contains(keep, name) {
			_ = os.Unsetenv(name) // never fails on Unix
		}
	}
}

// Limit is the maximum time for a command or the start of a server. It only ends tests that
// would hang, so it is long enough for a busy machine.
const Limit = 10 * time.Minute

// stop sends a signal and waits for the end of the process. After Limit, it kills the
// process. It has no effect on a process that has ended or was never started.
func (p *process) stop(sig os.Signal) {
	if p == nil {
		return
	}
	_ = p.cmd.Process.Signal(sig)
	select {
	case <-p.done:
	case <-time.After(Limit):
		_ = p.cmd.Process.Kill()
		<-p.done
	}
}

// readLog returns the content of the log file.
func (p *process) readLog() string {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// waitUntilReady waits until the URL answers with a status below 500. It returns an error if
// the process ends.
func (p *process) waitUntilReady(url string) error {
	client := &http.Client{Timeout: 2 * time.Second, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	return p.waitFor(func() error {
		resp, err := client.Get(url)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode >= 500 {
			return errors.New(resp.Status)
		}
		return nil
	})
}

// waitForPort waits until the server accepts connections at addr. It returns an error if the process ends.
func (p *process) waitForPort(addr string) error {
	return p.waitFor(func() error {
		conn, err := net.DialTimeout("tcp", addr, 2*time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// waitFor waits until ready returns no error. It returns an error if the process ends, or after Limit.
func (p *process) waitFor(ready func() error) error {
	limit := time.After(Limit)
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.done:
			return errors.New("the server ended: " + p.readLog())
		case <-limit:
			return fmt.Errorf("the server does not answer: %w: %s", err, p.readLog())
		case <-time.After(30 * time.Millisecond):
		}
	}
}

// Run runs a command and returns its standard output. The test fails if the command fails.
func Run(t testing.TB, env []string, name string, args ...string) string {
	t.Helper()
	out, err := TryRun(t, env, name, args...)
	check(t, err)
	return out
}

// TryRun runs a command and returns its standard output. It ends after Limit, also if a child keeps the output open.
func TryRun(t testing.TB, env []string, name string, args ...string) (string, error) {
	t.Helper()
	needProgram(t, name)
	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	defer cancel()
	if name == "/usr/bin/openstack" || name == "/usr/bin/glance" || name == "swift" {
		out, text, err := runPythonClient(ctx, filepath.Base(name), append(Environ(), env...), args)
		if err != nil {
			err = fmt.Errorf("%s %v: %w: %s%s", name, args, err, out, text)
		}
		return out, err
	}
	return runProgram(ctx, env, name, args...)
}

// runProgram returns the standard output of a program.
func runProgram(ctx context.Context, env []string, name string, args ...string) (string, error) {
	bin, err := findProgram(name)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Env = append(Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // the program may wait for a long time
	out, text, err := collectOutput(ctx, cmd)
	if err != nil { // bench/boot.go has 100 KB of arguments
		err = fmt.Errorf("%s %.500s: %w: %s%s", name, strings.Join(args, " "), err, out, text)
	}
	return string(out), err
}

// collectOutput runs a command, and reads its output until all children have closed the pipes, or until ctx ends.
// The end of ctx kills only the command itself. cmd.WaitDelay would also cut off the children of a successful command.
func collectOutput(ctx context.Context, cmd *exec.Cmd) (stdout, stderr []byte, err error) {
	outPipe, outErr := cmd.StdoutPipe()
	errPipe, errErr := cmd.StderrPipe()
	if err := errors.Join(outErr, errErr); err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	defer context.AfterFunc(ctx, func() { _, _ = outPipe.Close(), errPipe.Close() })()
	var reader sync.WaitGroup
	reader.Go(func() { stderr, errErr = io.ReadAll(errPipe) })
	stdout, outErr = io.ReadAll(outPipe)
	reader.Wait()
	if err = cmd.Wait(); outErr != nil || errErr != nil {
		err = errors.Join(err, ctx.Err(), cmp.Or(outErr, errErr))
	}
	return stdout, stderr, err
}
