package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A second process of this program supervises each step. Tests start servers in their own process groups and sessions, so a signal
// to one group would leave some running. The supervisor becomes the parent of all processes whose parent has ended, and so finds
// them all. It ends the step when its standard input closes, which also happens if the first process is killed.
const supervisorArgument = "-supervise"

const (
	gracePeriod = 20 * time.Second // for tests to stop their servers and to unmount
	killPeriod  = time.Minute      // a process that waits for a dead mount can survive SIGKILL
)

// runSupervised runs a command of the shell until ctx ends. Afterwards, none of its processes remains. The supervisor keeps the
// lock until then.
func runSupervised(ctx context.Context, dir, command string, env []string, log, lock *os.File) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", supervisorArgument, command) // also works after a new build has replaced the file
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = dir, env, log, log, []*os.File{lock}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C is for the first process only
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	cmd.Cancel = input.Close
	return cmd.Run()
}

// superviseIfAsked does not return in a supervisor.
func superviseIfAsked() {
	if len(os.Args) != 3 || os.Args[1] != supervisorArgument {
		return
	}
	if err := supervise(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "releasecheck:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// supervise leaves its goroutines to the end of the process.
func supervise(command string) error {
	syscall.CloseOnExec(3) // the lock
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return err
	}
	cmd := exec.Command("sh", "-c", command) //nolint:noctx // endDescendants ends it
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	ended, allEnded := make(chan error, 2), make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		ended <- errors.New("the step was stopped")
	}()
	go func() {
		defer close(allEnded)
		reapChildren(cmd.Process.Pid, ended)
	}()
	err := <-ended
	return errors.Join(err, endDescendants(allEnded))
}

// reapChildren returns when this process has no child. It sends the result of one of them.
func reapChildren(first int, ended chan<- error) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return
		case pid == first && status == 0:
			ended <- nil
			first = 0 // another process can get the same number
		case pid == first:
			ended <- errors.New("the command has failed")
			first = 0
		}
	}
}

func endDescendants(allEnded <-chan struct{}) error {
	signalAll := func(s syscall.Signal) {
		for _, pid := range findDescendants() {
			_ = syscall.Kill(pid, s) // the process may have ended
		}
	}
	signalAll(syscall.SIGTERM)
	for begun, wait := time.Now(), gracePeriod; time.Since(begun) < gracePeriod+killPeriod; wait = 100 * time.Millisecond {
		select {
		case <-allEnded:
			return nil
		case <-time.After(wait):
			signalAll(syscall.SIGKILL)
		}
	}
	return fmt.Errorf("these processes don't end: %v", findDescendants())
}

func findDescendants() []int {
	children := map[int][]int{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // fails only for an invalid pattern
	for _, file := range files {
		stat, _ := os.ReadFile(file) // empty if the process has ended
		// The form is "PID (NAME) STATE PARENT ...", and the name can contain any character.
		if fields := strings.Fields(string(stat[strings.LastIndex(string(stat), ")")+1:])); len(fields) > 1 {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			parent, _ := strconv.Atoi(fields[1])
			children[parent] = append(children[parent], pid)
		}
	}
	found := []int{os.Getpid()}
	for i := 0; i < len(found); i++ {
		parent := found[i]
		found = append(found, children[parent]...)
		delete(children, parent)
	}
	return found[1:]
}
