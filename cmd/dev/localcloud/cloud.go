package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// inside is the argument of the process that starts the services.
const inside = "inside"

// cloud is a running cloud.
type cloud struct {
	dir   string
	first *exec.Cmd     // the first process in the namespaces. The others end with it
	ended chan struct{} // closed after the end of first
	err   error         // why first has ended
}

// runScript runs a command in the cloud. The arguments are the id of its first process and its folder.
const runScript = `#!/bin/sh
# run COMMAND...: runs a command on a machine of the cloud, as a user of its Keystone
exec nsenter --all --target %d chroot "%s/${MACHINE:-1}/root" env --ignore-environment --chdir="$PWD" \
	PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 OS_CLOUD="${OS_CLOUD:-admin}" "$@"
`

// start creates the folder dir and starts a cloud with a package of Glimpse.
func start(ctx context.Context, dir, deb string, out io.Writer) (*cloud, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o755); errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%s exists already: stop the other cloud first; if none is running, delete the folder", dir)
	} else if err != nil {
		return nil, err
	}
	c := &cloud{dir: dir, ended: make(chan struct{})}
	if err := c.launch(ctx, deb, out); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

// Files in the folder of the cloud. All machines see it.
const (
	packageFile = "glimpse.deb"
	guestFile   = "guest.qcow2" // see .ci/guest.s
)

func (c *cloud) launch(ctx context.Context, deb string, out io.Writer) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	for name, source := range map[string]string{packageFile: deb, guestFile: filepath.Join(cache, "glimpse-servers", "tiny-guest.qcow2")} {
		content, err := os.ReadFile(source)
		if err == nil {
			err = os.WriteFile(filepath.Join(c.dir, name), content, 0o644)
		}
		if err != nil {
			return err
		}
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	// The shell removes processes whose parent has ended, as the first process must do.
	first := exec.CommandContext(context.WithoutCancel(ctx), "bash", "-c", `"$@" & wait $!`, "cloud", program, inside, c.dir) // stop ends it
	first.Stdout, first.Stderr = w, os.Stderr
	first.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Unshareflags: syscall.CLONE_NEWNS, // makes the mounts private, so that this machine never sees those of the cloud
		Setsid:       true,                // Ctrl-C is for this process only
		Pdeathsig:    syscall.SIGKILL,
	}
	err = first.Start()
	w.Close()
	if err != nil {
		return err
	}
	c.first = first
	go func() {
		defer close(c.ended)
		c.err = first.Wait()
	}()
	if err := os.WriteFile(filepath.Join(c.dir, "run"), fmt.Appendf(nil, runScript, first.Process.Pid, c.dir), 0o755); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = first.Process.Kill() })()
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if lines.Text() == ready {
			return ctx.Err()
		}
		fmt.Fprintln(out, lines.Text())
	}
	<-c.ended
	return errors.Join(ctx.Err(), fmt.Errorf("the cloud did not start: %w", c.err))
}

// stop ends all processes of the cloud and deletes its folder.
func (c *cloud) stop() {
	if c.first != nil {
		_ = c.first.Process.Kill()
		<-c.ended
	}
	if err := os.RemoveAll(c.dir); err != nil {
		fmt.Fprintln(os.Stderr, "localcloud:", err)
	}
}

// command returns a command in the cloud. env may contain OS_USERNAME and MACHINE.
func (c *cloud) command(ctx context.Context, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(c.dir, "run"), args...)
	cmd.Env = append(os.Environ(), env...)
	return cmd
}
