package main

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// files contains the configuration of the machines. NUMBER stands for the number of the machine.
//
//go:embed files
var files embed.FS

// machine is a computer of the cloud: the chroot of .ci/openstack, with files of its own.
type machine struct {
	number        int
	name, address string
	root          string // its file system
	logs          string // folder
}

// newMachine mounts the file systems of a machine below dir.
func newMachine(dir string, number int) (*machine, error) {
	m := &machine{number: number, name: fmt.Sprint("machine", number), address: fmt.Sprint("127.0.0.", number), logs: filepath.Join(dir, "log")}
	m.root = filepath.Join(dir, fmt.Sprint(number), "root")
	changes, work := filepath.Join(filepath.Dir(m.root), "changes"), filepath.Join(filepath.Dir(m.root), "work")
	for _, d := range []string{m.root, changes, work, m.logs} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, err
		}
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	lower := filepath.Join(cache, "glimpse-servers", "openstack")
	project, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	err = syscall.Mount("overlay", m.root, "overlay", 0, fmt.Sprintf("volatile,lowerdir=%s,upperdir=%s,workdir=%s", lower, changes, work)) // volatile: nothing waits for the disk
	for _, f := range []struct {
		source, target, kind string
		flags                uintptr
		data                 string
	}{
		{"proc", "/proc", "proc", 0, ""},
		{"sysfs", "/sys", "sysfs", 0, ""},
		{"/dev", "/dev", "", syscall.MS_BIND, ""},
		{"/dev/pts", "/dev/pts", "", syscall.MS_BIND, ""},
		{"shm", "/dev/shm", "tmpfs", 0, "mode=1777"},
		{"run", "/run", "tmpfs", 0, "mode=755"},
		{project, project, "", syscall.MS_BIND, ""}, // for commands of users
		{dir, dir, "", syscall.MS_BIND, ""},
	} {
		if err == nil {
			err = os.MkdirAll(filepath.Join(m.root, f.target), 0o755)
		}
		if err == nil {
			err = syscall.Mount(f.source, filepath.Join(m.root, f.target), f.kind, f.flags, f.data)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the file systems of %s: %w", m.name, err)
	}
	return m, m.configure()
}

// configure writes the configuration files.
func (m *machine) configure() error {
	err := fs.WalkDir(files, "files", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		return m.write(path[len("files"):], strings.ReplaceAll(string(text), "NUMBER", fmt.Sprint(m.number)))
	})
	return errors.Join(err, os.Chmod(filepath.Join(m.root, "/usr/sbin/mount.nfs"), 0o755))
}

func (m *machine) logFile(name string) string { return filepath.Join(m.logs, m.name+"-"+name+".log") }

func (m *machine) write(path, text string) error {
	path = filepath.Join(m.root, path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}

// command returns a command of a user on the machine, with its output in a log file. It can begin with variables.
func (m *machine) command(ctx context.Context, log, user string, args ...string) (*exec.Cmd, error) {
	out, err := os.OpenFile(m.logFile(log), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	// libvirt and Nova need the name of the machine.
	cmd := exec.CommandContext(ctx, "/usr/bin/unshare", append([]string{
		"--uts", "sh", "-ec", `hostname "$0"; exec setpriv "$@"`, m.name, "--reuid=" + user, "--regid=" + user, "--init-groups", "--reset-env", "env", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8",
	}, args...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: m.root}
	return cmd, nil
}

// run runs a command as root.
func (m *machine) run(ctx context.Context, args ...string) error {
	cmd, err := m.command(ctx, "setup", "root", args...)
	if err != nil {
		return err
	}
	defer cmd.Stdout.(*os.File).Close()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%v: %w: %s", args, err, m.lastLines("setup"))
	}
	return nil
}

// lastLines returns the end of a log file. The folder of the cloud does not outlive a failure.
func (m *machine) lastLines(log string) []byte {
	text, _ := os.ReadFile(m.logFile(log))
	return text[max(0, len(text)-2000):]
}

// pidFile has the id of a service's process. Whoever stops the service on purpose removes the file first.
func pidFile(name string) string { return "/run/cloud/" + name + ".pid" }

// start starts a service. It ends with the cloud.
func (m *machine) start(ctx context.Context, name, user string, args ...string) error {
	cmd, err := m.command(ctx, name, user, args...)
	if err != nil {
		return err
	}
	defer cmd.Stdout.(*os.File).Close()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := m.write(pidFile(name), fmt.Sprintln(cmd.Process.Pid)); err != nil {
		return err
	}
	go func() {
		err := cmd.Wait()
		if _, missing := os.Stat(filepath.Join(m.root, pidFile(name))); ctx.Err() == nil && missing == nil {
			fmt.Fprintf(os.Stderr, "%s of %s has ended: %v: %s\n", name, m.name, err, m.lastLines(name))
		}
	}()
	return nil
}
