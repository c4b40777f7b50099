package testenv

import (
	"bufio"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

var (
	//go:embed host.sh
	hostScript string
	//go:embed systemctl.sh
	systemctlScript string
)

const hostPath = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"

// Host is a machine on which the commands of the manual run as they are written. It has its own network, processes,
// /etc and /var/lib, the command and the user glimpse, and a systemctl for glimpse and haproxy. All hosts of a
// Datacenter share /srv. The end of the test kills the host's processes.
type Host struct {
	Machine
	Name string
	Home string // the working folder of commands; it has the same path for the test

	t   testing.TB
	pid int
}

// NewHost starts a host whose only network is its loopback interface.
func NewHost(t testing.TB) *Host {
	t.Helper()
	return newHost(t, "host", "127.0.0.1", t.TempDir())
}

func newHost(t testing.TB, name, ip, shared string) *Host {
	t.Helper()
	Need(t, "nsenter", "setpriv", "findmnt", "useradd", "ip", "ss", "curl", "bash")
	dir, err := os.MkdirTemp("", "host-") // the path of t.TempDir is too long for sockets
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	check(t, os.Chmod(Binary(t), 0o755))
	cmd := exec.Command(program(t, "bash"), "-c", hostScript, "host", name, dir, Binary(t), shared)
	cmd.Env, cmd.Stderr = []string{"PATH=" + hostPath, "TMPDIR=" + os.TempDir()}, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS,
	}
	running, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	h := &Host{Name: name, Home: filepath.Join(dir, "home"), t: t, pid: cmd.Process.Pid}
	t.Cleanup(func() {
		running.Close()
		_ = cmd.Wait()
		h.checkLog()
	})
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("the host %s has not started", name)
	}
	h.Machine = Machine{NamespaceOf(t, h.pid), ip}
	h.WriteFile("/usr/local/sbin/systemctl", systemctlScript, 0o755)
	return h
}

// NamespaceOf returns the network of a process, until the end of the test.
func NamespaceOf(t testing.TB, pid int) *Namespace {
	t.Helper()
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	check(t, err)
	n := &Namespace{network}
	t.Cleanup(n.Close)
	return n
}

// TryShell runs commands as root, until one fails. It returns their output with their messages. env has the only
// variables besides PATH and HOME.
func (h *Host) TryShell(commands string, env ...string) (string, error) {
	h.t.Helper()
	args := []string{"--target", strconv.Itoa(h.pid), "--mount", "--net", "--pid", "--uts"}
	args = append(append(args, "env", "-i", "PATH="+hostPath, "HOME="+h.Home), env...)
	return TryRun(h.t, nil, "nsenter", append(args, "bash", "-c", "exec 2>&1; set -eo pipefail; cd\n"+commands)...)
}

// Shell is TryShell for commands that must succeed.
func (h *Host) Shell(t testing.TB, commands string, env ...string) string {
	t.Helper()
	out, err := h.TryShell(commands, env...)
	if err != nil {
		t.Fatalf("on %s:\n%s\nfails:\n%s", h.Name, commands, out)
	}
	return out
}

// path returns the name that a file of the host has for the test. A relative path begins at Home.
func (h *Host) path(file string) string {
	if !filepath.IsAbs(file) {
		file = filepath.Join(h.Home, file)
	}
	return fmt.Sprintf("/proc/%d/root%s", h.pid, file)
}

// WriteFile writes a file of the host, and creates its folder.
func (h *Host) WriteFile(file, text string, mode os.FileMode) {
	h.t.Helper()
	writeFile(h.t, h.path(file), text)
	check(h.t, os.Chmod(h.path(file), mode))
}

// ReadFile returns a file of the host.
func (h *Host) ReadFile(file string) string {
	h.t.Helper()
	b, err := os.ReadFile(h.path(file))
	check(h.t, err)
	return string(b)
}

// Traffic returns the bytes that the host has received and sent, with the headers of their packets.
func (h *Host) Traffic() (received, sent int64) {
	h.t.Helper()
	received, sent, err := h.traffic("eth0")
	check(h.t, err)
	return received, sent
}

// Log returns the log of the service glimpse, or "" if it has never run.
func (h *Host) Log() string {
	b, _ := os.ReadFile(filepath.Join(h.Home, "..", "glimpse.log"))
	return string(b)
}

func (h *Host) checkLog() {
	log := h.Log()
	if strings.Contains(log, "panic") || strings.Contains(log, "fatal error") {
		h.t.Errorf("the node on %s has crashed", h.Name)
	}
	for line := range strings.Lines(log) {
		if h.t.Failed() && !strings.Contains(line, "level=INFO") {
			h.t.Log(h.Name, strings.TrimSpace(line))
		}
	}
}
