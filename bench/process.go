package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// process is a server that bench has started.
type process struct{ cmd *exec.Cmd }

func start(dir, name string, args ...string) (*process, error) {
	return startCommand(dir, exec.Command(name, args...))
}

func startCommand(dir string, cmd *exec.Cmd) (*process, error) {
	out, err := os.OpenFile(filepath.Join(dir, filepath.Base(cmd.Path)+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &process{cmd}, nil
}

// stop sends SIGTERM and waits. After 10 s, it kills the process.
func (p *process) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	kill := time.AfterFunc(10*time.Second, func() { _ = p.cmd.Process.Kill() })
	defer kill.Stop()
	_ = p.cmd.Wait()
}

// kill ends the process without giving it time for its last tasks.
func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// pids returns the ids of the process and its children.
func (p *process) pids() ([]int, error) { return processTree(p.cmd.Process.Pid) }

func processTree(pid int) ([]int, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if err != nil {
		return nil, err
	}
	pids := []int{pid}
	for f := range strings.FieldsSeq(string(b)) {
		n, err := strconv.Atoi(f)
		if err != nil {
			return nil, err
		}
		// This process of nginx serves no client, and ends a minute after the start, which can be during a measurement.
		title, err := os.ReadFile("/proc/" + f + "/cmdline")
		if err == nil && !bytes.Contains(title, []byte("cache loader")) {
			pids = append(pids, n)
		}
	}
	return pids, nil
}

// waitFor waits up to 15 s until the URL answers with 200.
func waitFor(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	client := &http.Client{Timeout: time.Second}
	if poll(ctx, 50*time.Millisecond, func() (bool, error) { return getOK(ctx, client, url) == nil, nil }) != nil {
		return fmt.Errorf("%s does not answer", url)
	}
	return nil
}

// poll calls fn until it returns true or an error.
func poll(ctx context.Context, interval time.Duration, fn func() (done bool, err error)) error {
	for {
		if done, err := fn(); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(interval):
		}
	}
}
