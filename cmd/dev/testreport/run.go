package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// run runs the go command and returns the exit code. It ends all processes with ctx, or if a package exceeds the limit.
func (r *report) run(ctx context.Context, args []string, limit time.Duration, ci bool) int {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	// Signals must reach the tests and the servers that they started, but not this process.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	signalGroup := func(s syscall.Signal) error {
		err := syscall.Kill(-cmd.Process.Pid, s)
		if errors.Is(err, syscall.ESRCH) {
			return os.ErrProcessDone
		}
		return err
	}
	cmd.Cancel = func() error { return signalGroup(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		return 1
	}
	events := make(chan event)
	go readEvents(pipe, events)
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for open := true; open; {
		select {
		case e, ok := <-events:
			if open = ok; ok {
				r.add(e, time.Now())
			}
		case now := <-tick.C:
			if name := r.findStuckPackage(now, limit); name != "" {
				fmt.Fprintf(r.out, "FAIL: %s made no progress for %s; the stacks of all running tests follow\n", name, limit)
				r.stuck = true
				tick.Stop()
				_ = signalGroup(syscall.SIGQUIT) // Go programs print their stacks and exit
				continue
			}
			r.printProgress(now)
		}
	}
	return r.close(ci, cmd.Wait())
}
