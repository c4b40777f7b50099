package testenv

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// startWithLifeline starts a program that can't outlive this process.
//
// Pdeathsig is not enough: a program loses that setting when it changes its user, or calls exec in a later thread, as a node in
// front of a Glance does. So the program also inherits one end of a pipe, for which Linux sends SIGKILL when the other end closes.
// The caller keeps that other end, the lifeline, open until the program has ended.
func startWithLifeline(t testing.TB, cmd *exec.Cmd) (lifeline *os.File) {
	t.Helper()
	inherited, lifeline, err := os.Pipe()
	check(t, err)
	defer inherited.Close()
	cmd.ExtraFiles = append(cmd.ExtraFiles, inherited)
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL // for programs that close unknown files
	check(t, cmd.Start())
	set := func(option, value int) {
		_, err := unix.FcntlInt(inherited.Fd(), option, value)
		check(t, err)
	}
	set(unix.F_SETOWN, cmd.Process.Pid)
	set(unix.F_SETSIG, int(unix.SIGKILL))
	set(unix.F_SETFL, unix.O_ASYNC)
	return lifeline
}

// MountPoint returns an empty folder. A separate process removes the mounts on this folder at the end of the test, also
// after a crash of the test.
func MountPoint(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("sh", "-c", `read -r line; while "$0" --lazy --no-canonicalize "$1"; do :; done`, program(t, "umount"), dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not end the shell before the test
	running, err := cmd.StdinPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		running.Close()
		check(t, cmd.Wait())
	})
	return dir
}
