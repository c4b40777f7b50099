package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

type stopCmd struct{ folder }

// stopTime limits the time until all servers have stopped. Each has a minute before it is killed.
const stopTime = 5 * time.Minute

func (s stopCmd) Run(ctx context.Context, out io.Writer) error {
	f, err := os.OpenFile(s.pid(), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintln(out, "The servers are not running.")
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	pid, err := lockHolder(f)
	if err != nil {
		return err
	}
	what := "The servers are not running."
	if pid != 0 {
		ctx, cancel := context.WithTimeout(ctx, stopTime)
		defer cancel()
		if err := stopDaemon(ctx, f, pid); err != nil {
			return err
		}
		what = "The servers have stopped."
	}
	if err := lockFile(f); err != nil { // fails if the servers were started again
		return err
	}
	fmt.Fprintln(out, what)
	return s.removeData(f)
}

// removeData deletes the data of the servers. The caller must hold the lock. Servers of a killed daemon may still write.
func (d folder) removeData(f *os.File) error {
	var err error
	for range 100 {
		if err = os.RemoveAll(d.data()); err == nil {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	if removeErr := os.Remove(d.config()); !errors.Is(removeErr, fs.ErrNotExist) {
		err = errors.Join(err, removeErr)
	}
	return errors.Join(err, f.Truncate(0))
}

// The kernel names the holder of the lock on the pid file. The number in the file can be that of another process.

// lockFile locks the pid file, or returns an error that names the holder.
func lockFile(f *os.File) error {
	l := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart}
	err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &l)
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES) {
		pid, _ := lockHolder(f) // only for the message
		return fmt.Errorf("the servers in %s are already running (process %d); stop them first", filepath.Dir(f.Name()), pid)
	}
	return err
}

func lockHolder(f *os.File) (int, error) {
	l := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &l); err != nil {
		return 0, err
	}
	switch {
	case l.Type == syscall.F_UNLCK:
		return 0, nil
	case l.Pid <= 0:
		return 0, errors.New("the servers are running in another container; stop them there")
	}
	return int(l.Pid), nil
}

// stopDaemon stops the process that holds the lock, and waits until the lock is free.
func stopDaemon(ctx context.Context, f *os.File, pid int) error {
	p, err := os.FindProcess(pid) // a process handle remains valid if the pid is reused
	if err != nil {
		return err
	}
	defer func() { _ = p.Release() }() // can't fail here
	if now, err := lockHolder(f); err != nil || now != pid {
		return err
	}
	if err := p.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	for {
		if now, err := lockHolder(f); err != nil || now != pid {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("process %d has not stopped yet: %w", pid, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}
