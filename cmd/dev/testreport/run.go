package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

const progressInterval = 10 * time.Second

// runPlan returns the exit code, and the number of runs of tests that the time limit has left out.
func (o options) runPlan(ctx context.Context, p plan) (code, leftOut int, err error) {
	if o.list {
		fmt.Fprintln(o.out, strings.Join(p.names(), "\n"))
		return 0, 0, nil
	}
	r := newReport(o.out, time.Now())
	r.planned, r.verbose = slices.Repeat(p.names(), o.runs()), o.verbose
	if o.within < 0 {
		r.printLeftOut(r.planned)
		return 0, len(r.planned), nil
	}
	dir, err := os.MkdirTemp("", "glimpse-tests-")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "batches.json")
	args, err := o.goArgs(p, file)
	if err := errors.Join(err, o.writeBatches(file, p)); err != nil {
		return 0, 0, err
	}
	fmt.Fprintf(o.out, "building and running %d tests in %d packages; the first build takes some minutes\n", len(p.names()), len(p))
	if o.repeat > 0 {
		defer keepBusy()()
	}
	code = r.run(ctx, args, limits{progress: o.limit, within: o.within, batchFile: file}, os.Getenv("CI") == "true")
	return code, len(r.planned) - len(r.slow), nil
}

func (o options) goArgs(p plan, batchFile string) ([]string, error) {
	self, err := os.Executable()
	// Go's cache of results does not notice changes in the programs that tests start. make check runs go vet.
	// One package more than processors, because many tests wait for timers and servers.
	args := []string{
		"test", "-json", "-timeout=0", "-count=1", "-vet=off", "-tags=" + strings.Join(o.tags, ","), fmt.Sprint("-race=", o.race),
		fmt.Sprint("-p=", runtime.GOMAXPROCS(0)+1), fmt.Sprintf(`-exec="%s" -exec "%s"`, self, batchFile),
	}
	if o.race {
		args = append(args, raceBuildFlags...)
		err = errors.Join(err, keepShadowMemory())
	}
	for _, pkg := range p {
		args = append(args, pkg.ImportPath)
	}
	return append(args, strings.Fields(o.testArgs)...), err
}

type limits struct {
	progress  time.Duration // a package without progress fails
	within    time.Duration // counts from the first test, so that a long build can't leave out all tests
	batchFile string
}

// run runs the go command and returns the exit code. It ends all processes with ctx, or if a package exceeds the limit.
func (r *report) run(ctx context.Context, args []string, limit limits, ci bool) int {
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
	var timeIsOver <-chan time.Time
	for open := true; open; {
		if r.outOfTime && len(r.progress) == 0 && ctx.Err() == nil {
			// Only compilers are left. After SIGINT, the go command removes its temporary files.
			_ = signalGroup(syscall.SIGINT)
			for range events {
			}
			_ = cmd.Wait()
			return r.close(ci, nil)
		}
		select {
		case e, ok := <-events:
			if open = ok; ok {
				r.add(e, time.Now())
			}
			if e.Action == "run" && limit.within > 0 && timeIsOver == nil {
				timeIsOver = time.After(limit.within)
			}
		case <-timeIsOver:
			r.outOfTime = os.Remove(limit.batchFile) == nil
		case now := <-tick.C:
			if name := r.findStuckPackage(now, limit.progress); name != "" {
				fmt.Fprintf(r.out, "FAIL: %s made no progress for %s; the stacks of all running tests follow\n", name, limit.progress)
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
