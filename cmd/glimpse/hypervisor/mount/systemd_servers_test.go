//go:build servers

package mount

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// startAsStoppingUnit starts the worker as systemd does, and returns the path of its log. Its systemctl always lists
// a stop. Only the worker keeps the descriptors, so their loss is an error for readers, and no endless wait.
func (m *testMount) startAsStoppingUnit(t *testing.T) string {
	t.Helper()
	bin := t.TempDir()
	const script = "#!/bin/sh\necho 1 glimpse-mount.service stop running\n"
	testkit.Must(t, os.WriteFile(filepath.Join(bin, "systemctl"), []byte(script), 0o700))
	messages, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(bin, "notify")})
	testkit.Must(t, err)
	t.Cleanup(func() { messages.Close() })
	log, err := os.Create(filepath.Join(m.state, "log"))
	testkit.Must(t, err)
	defer log.Close()
	d, err := createDescriptors(m.dir)
	testkit.Must(t, err)
	m.start(t, func(cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+messages.LocalAddr().String(), "LISTEN_FDS=3", "PATH="+bin)
		cmd.ExtraFiles, cmd.Stderr = d.list(), log
	})
	testkit.Must(t, errors.Join(d.device.Close(), d.requests.Close(), d.folder.Close()))
	return log.Name()
}

// Libvirt can run in a container. Its guests still read their disks after the host has unmounted the folder.
func TestContainerKeepsItsDiskAfterUnitStops(t *testing.T) {
	m := newUnmountedFolder(t)
	container, name := testenv.MountPoint(t), diskName("image")
	log := m.startAsStoppingUnit(t)
	testkit.Must(t, unix.Mount(m.dir, container, "", unix.MS_BIND, ""))
	m.setState(t, name, true)
	_, err := os.Stat(filepath.Join(container, name))
	testkit.Must(t, err)

	testkit.Must(t, m.keeper.Process.Signal(unix.SIGTERM))
	testkit.WaitUntil(t, "the warning about the container", func() bool {
		text, _ := os.ReadFile(log)
		return strings.Contains(string(text), "a container still sees it")
	})
	m.setState(t, "collect", true)
	checkContent(t, filepath.Join(container, name), 1<<30, 4096)
	if m.has("collect") {
		t.Error("the worker has not collected its garbage")
	}

	testkit.Must(t, unix.Unmount(container, unix.MNT_DETACH))
	if err := <-m.ended; err != nil {
		t.Errorf("the worker's end after the container: %v", err)
	}
}
