package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"glimpse/bench/testenv"
)

// Each workload runs in a process of its own. So a crash or a hang loses only one result, and no workload inherits
// servers, their settings or a large heap from another one.
const (
	workloadVariable = "BENCH_WORKLOAD"
	folderVariable   = "BENCH_FOLDER"
	releaseVariable  = "BENCH_RELEASE"
	resultFile       = "result.gob"
)

// runInChild runs this program again for one workload, and fills in the result.
func runInChild(ctx context.Context, out io.Writer, o options, args []string, result *workloadResult) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.dir, "glimpse-bench-")
	if err != nil {
		return err
	}
	defer func() {
		if err := os.RemoveAll(dir); err != nil { // the result is valid nevertheless
			fmt.Fprintln(out, err)
		}
	}()
	if err := os.Chmod(dir, 0o755); err != nil { // nginx's workers run as another user
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, o.limit, fmt.Errorf("no end after %v", o.limit))
	defer cancel()
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Env = append(os.Environ(), workloadVariable+"="+result.Name, folderVariable+"="+dir, releaseVariable+"="+o.release)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 30 * time.Second // for the child to stop its servers
	if err := cmd.Start(); err != nil {
		return err
	}
	err = cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // servers that a crash has left would disturb the next workload
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	f, err := os.Open(filepath.Join(dir, resultFile))
	if err != nil {
		return err
	}
	defer f.Close()
	return gob.NewDecoder(f).Decode(result)
}

// runAsChild runs one workload, and writes the result for runInChild.
func runAsChild(ctx context.Context, out io.Writer, o options, name string) error {
	i := slices.IndexFunc(workloads, func(w workloadKind) bool { return w.name == name })
	if i < 0 {
		return fmt.Errorf("no workload %q", name)
	}
	o.dir, o.release = os.Getenv(folderVariable), os.Getenv(releaseVariable)
	defer testenv.Stop()
	if !slices.Contains(withForwarding, groupOf(name)) && name != "weeks" { // it measures no time
		if err := lowerClients(); err != nil {
			fmt.Fprintln(out, "the clients have the same CPU priority as the servers, which slows down the servers:", err)
		}
	}
	result := &workloadResult{Name: name}
	if err := runWorkload(ctx, out, o, result, workloads[i].run); err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(o.dir, resultFile))
	if err != nil {
		return err
	}
	return errors.Join(gob.NewEncoder(f).Encode(result), f.Close())
}
