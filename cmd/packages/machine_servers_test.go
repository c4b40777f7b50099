//go:build servers

package packages

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// machine is a small Debian in a folder, with the real dpkg and, after boot, the real systemd.
type machine struct {
	root string
	init int // the process id of systemd; 0 before boot
}

// removeGroups removes the control groups that systemd has created.
func removeGroups(name string) {
	for _, root := range []string{"/sys/fs/cgroup/systemd/", "/sys/fs/cgroup/"} {
		var dirs []string
		_ = filepath.WalkDir(root+name, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
		for _, dir := range slices.Backward(dirs) {
			_ = syscall.Rmdir(dir)
		}
	}
}

// newMachine returns a machine with the named packages of Debian. It contains the files of
// buildPackages in /packages.
func newMachine(t *testing.T, debian ...string) *machine {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can install packages")
	}
	testenv.Need(t, "dpkg", "apt-cache")
	files := buildPackages(t)
	root, err := os.MkdirTemp("", "glimpse-machine-")
	testkit.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	if out, err := exec.CommandContext(t.Context(), "testdata/copy-debian", append([]string{root}, debian...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	testkit.Must(t, os.CopyFS(filepath.Join(root, "packages"), os.DirFS(files)))
	return &machine{root: root}
}

// boot starts systemd. It skips the test if this host does not permit a second systemd, as in most
// containers.
func (m *machine) boot(t *testing.T) {
	t.Helper()
	testenv.Need(t, "unshare", "nsenter")
	var log bytes.Buffer
	cmd := exec.Command("testdata/boot", m.root)
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Setsid:     true, Pdeathsig: syscall.SIGKILL,
	}
	if err := cmd.Start(); err != nil {
		t.Skipf("this host permits no namespaces: %v", err)
	}
	ended := make(chan struct{})
	go func() { defer close(ended); _ = cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the kernel ends all processes of the machine with the first one
		<-ended
		removeGroups(filepath.Base(m.root))
	})
	m.init = cmd.Process.Pid
	for deadline := time.Now().Add(testkit.WaitLimit); ; {
		out, err := m.try(t.Context(), "systemctl is-active basic.target")
		if err == nil {
			return
		}
		select {
		case <-ended:
			t.Skipf("this host permits no second systemd: %s", log.String())
		case <-time.After(200 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			t.Fatalf("systemd does not start: %v, %s\n%s", err, out, log.String())
		}
	}
}

// command returns a shell command that runs in the machine.
func (m *machine) command(ctx context.Context, script string) *exec.Cmd {
	enter := []string{"chroot", m.root}
	if m.init != 0 {
		enter = []string{"nsenter", "--target=" + strconv.Itoa(m.init), "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd"}
	}
	cmd := exec.CommandContext(ctx, enter[0], append(enter[1:], "sh", "-c", script)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C.UTF-8", "SYSTEMD_PAGER=", "HOME=/root"}
	return cmd
}

func (m *machine) try(ctx context.Context, script string) (string, error) {
	out, err := m.command(ctx, script).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run returns the output of a command, which must succeed.
func (m *machine) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(t.Context(), script)
	if err != nil {
		if m.init != 0 {
			log, _ := m.try(t.Context(), "journalctl --no-pager -u 'glimpse*' | tail -40")
			out += "\n" + log
		}
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// wait repeats a command until it succeeds.
func (m *machine) wait(t *testing.T, script string) {
	t.Helper()
	for deadline := time.Now().Add(testkit.WaitLimit); ; time.Sleep(200 * time.Millisecond) {
		out, err := m.try(t.Context(), script)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
}

// check compares the output of a command.
func (m *machine) check(t *testing.T, script, want string) {
	t.Helper()
	if got := m.run(t, script); got != want {
		t.Errorf("%s\ngot  %s\nwant %s", script, got, want)
	}
}
