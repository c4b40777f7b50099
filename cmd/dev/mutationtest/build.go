package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A build compiles and runs tests with changed source files. The files of the project stay as they are.
type build struct {
	dir      string
	env      []string
	compiler chan struct{} // admits one go command, because simultaneous ones would compile the same packages
	binaries once[string]
}

// newBuild returns a build with switches for those mutations that are inside functions. Its files are in dir.
func newBuild(dir string, all []mutation) (*build, error) {
	byFile, texts := map[string][]mutation{}, map[string]string{}
	for _, m := range all {
		if m.function != nil {
			byFile[m.file] = append(byFile[m.file], m)
		}
	}
	for file, some := range byFile {
		src, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		texts[file] = withSwitches(string(src), some)
	}
	return buildWith(dir, texts)
}

// newOwnBuild returns a build in which one mutation is always on.
func newOwnBuild(dir string, m mutation) (*build, error) {
	src, err := os.ReadFile(m.file)
	if err != nil {
		return nil, err
	}
	return buildWith(dir, map[string]string{m.file: string(src[:m.start]) + m.newText + string(src[m.end:])})
}

// buildWith returns a build that uses the texts instead of their files.
func buildWith(parent string, texts map[string]string) (*build, error) {
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return nil, err
	}
	replace := map[string]string{}
	for file, text := range texts {
		source, err := filepath.Abs(file)
		replace[source] = filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := errors.Join(err, os.WriteFile(replace[source], []byte(text), 0o600)); err != nil {
			return nil, err
		}
	}
	overlay := filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	// The overlay also applies to the binaries that tests build. Without CI=true, a missing server skips its test.
	env := append(os.Environ(), "CI=", "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	return &build{dir: dir, env: env, compiler: make(chan struct{}, 1)}, errors.Join(err, os.WriteFile(overlay, text, 0o600))
}

// binary returns the program with the test of a mutation.
func (b *build) binary(ctx context.Context, m mutation) (string, error) {
	path := filepath.Join(b.dir, fmt.Sprintf("%s-%t.test", strings.ReplaceAll(m.testPackage, "/", "-"), m.needsCeph))
	return b.binaries.get(path, func() (string, error) {
		select {
		case b.compiler <- struct{}{}:
			defer func() { <-b.compiler }()
		case <-ctx.Done():
			return "", ctx.Err()
		}
		tags := "-tags=servers,netgo,osusergo"
		if m.needsCeph {
			ceph, err := exec.CommandContext(ctx, ".ci/ceph-tags").Output()
			if err != nil || len(ceph) == 0 {
				return "", errors.New("librbd or a C compiler is missing; make test-deps installs them")
			}
			tags += "," + strings.Join(strings.Fields(string(ceph)), ",")
		}
		commands := [][]string{{"test", "-c", "-vet=off", tags, "-ldflags=-s", "-o", path, "./" + m.testPackage}}
		if strings.HasPrefix(m.testPackage, "cmd/tests/") { // otherwise the compiler could use up the time of the test
			commands = append(commands, []string{"build", tags, "-ldflags=-s", "-o", os.DevNull, "./cmd/glimpse"})
		}
		for _, args := range commands {
			if out, err := b.command(ctx, m, "go", args...).CombinedOutput(); err != nil {
				return "", fmt.Errorf("the changed code does not compile: %w: %s", err, out)
			}
		}
		return path, nil
	})
}

// command returns a command that ends with ctx, together with its children.
func (b *build) command(ctx context.Context, m mutation, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(cmd.Env, b.env...)
	if m.needsCeph {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// outcome is the result of one run of a test.
type outcome struct {
	passed bool
	output string
	took   time.Duration
}

// test runs the test of a mutation until its first failure. on says whether the switch of the mutation is on.
func (b *build) test(ctx context.Context, m mutation, on bool, limit time.Duration) (outcome, error) {
	binary, err := b.binary(ctx, m)
	if err != nil {
		return outcome{}, err
	}
	// A test that panics leaves its files behind. The name is short, because the paths of sockets have a limit.
	temp, err := os.MkdirTemp("", "")
	if err != nil {
		return outcome{}, err
	}
	defer os.RemoveAll(temp)
	if err := os.Chmod(temp, os.ModeSticky|0o777); err != nil { // some servers run as other users
		return outcome{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit+time.Minute) // the limit of the test does not cover TestMain
	defer cancel()
	cmd := b.command(ctx, m, binary, "-test.v", "-test.failfast", "-test.timeout="+limit.String(), "-test.run="+m.test)
	cmd.Dir, cmd.Env = m.testPackage, append(cmd.Env, "TMPDIR="+temp, variable+"=")
	if on {
		cmd.Env = append(cmd.Env, variable+"="+m.String())
	}
	start := time.Now()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		return outcome{}, err
	}
	_ = cmd.Cancel() // ends the servers that the test has left behind, if there are any
	return outcome{cmd.ProcessState.Success(), string(out), time.Since(start)}, nil
}

// once computes one result for each key, also if several goroutines ask for it.
type once[T any] struct{ results sync.Map }

func (o *once[T]) get(key string, compute func() (T, error)) (T, error) {
	stored, _ := o.results.LoadOrStore(key, sync.OnceValues(compute))
	result, _ := stored.(func() (T, error))
	return result()
}
